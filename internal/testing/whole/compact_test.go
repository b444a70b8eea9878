package whole

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// These workloads have structures of their own, because no watcher of the others may meet ErrCompacted.

// erase stores and deletes a unique value, and compacts. A backup must then lack the value, but have another one
// that was not deleted. An encrypted backup shows neither.
func erase(c *client, name string, put func(ctx context.Context, key, value string) error, deleteAndCompact func(ctx context.Context, key string) error) {
	c.operator = true // Compact waits for every replica, also for one that restarts
	c.pause(2*second, 8*second)
	secret, kept := fmt.Sprintf("secret %d.", c.unique()), fmt.Sprintf("kept %d.", c.unique())
	key := fmt.Sprint(c.unique()) // a put with an unknown outcome may arrive late, so no key is used twice
	if c.do("put "+key, func(ctx context.Context) error { return put(ctx, key, secret) }) != nil ||
		c.do("put kept "+key, func(ctx context.Context) error { return put(ctx, "kept/"+key, kept) }) != nil {
		return
	}
	err := c.do("compact "+name, func(ctx context.Context) error { return deleteAndCompact(ctx, key) })
	// A killed job's learner is away until it is removed, but every running replica must drop its copies.
	if err == nil || is(err, copycat.ErrReplicaAway) && !strings.Contains(err.Error(), "keeps older copies") {
		c.progress()
	}
	if err != nil || c.ring != nil {
		return
	}
	var backup bytes.Buffer
	_, err = call(c, "backup "+name, func(ctx context.Context) (copycat.BackupInfo, error) {
		return copycat.Backup(ctx, c.p.Node, &backup, copycat.BackupOptions{Structures: []copycat.ID{*copycat.NamedID(name)}})
	})
	hasSecret, hasKept := bytes.Contains(backup.Bytes(), []byte(secret)), bytes.Contains(backup.Bytes(), []byte(kept))
	if err == nil && (hasSecret || !hasKept) {
		c.violated("wrong erasure", "a backup of %s has %q: %t, and %q: %t", name, secret, hasSecret, kept, hasKept)
	}
}

func erasedMapWorkload(*world) (program, audit func(*client)) {
	const name = "erased-map"
	return func(c *client) {
		open := func(ctx context.Context) (*kv.Map[string], error) {
			return kv.Open[string](ctx, c.node(), name, kv.WithPlacement(c.placement()...))
		}
		use(c, open, func(c *client, m *kv.Map[string]) {
			erase(c, name, func(ctx context.Context, key, value string) error {
				_, err := m.Put(ctx, key, value)
				return err
			}, func(ctx context.Context, key string) error {
				deleted, err := m.Delete(ctx, key)
				if err == nil {
					err = m.Compact(ctx, deleted.Revision)
				}
				if err != nil {
					return err
				}
				if _, err := m.ViewAt(ctx, deleted.Revision-1); err == nil {
					c.violated("read before a compaction", "revision %d", deleted.Revision-1)
				}
				return nil
			})
		})
	}, nil
}

func erasedStoreWorkload(*world) (program, audit func(*client)) {
	const name = "erased-store"
	return func(c *client) {
		open := func(ctx context.Context) (*sharded.Store[string], error) {
			options := []sharded.Option{sharded.WithShards(2), sharded.WithPlacement(c.placement()...)}
			if c.ring != nil {
				options = append(options, sharded.WithKeyring(c.ring))
			}
			return sharded.Open[string](ctx, c.unkeyedNode(), name, options...)
		}
		use(c, open, func(c *client, s *sharded.Store[string]) {
			erase(c, name, func(ctx context.Context, key, value string) error {
				_, err := s.Put(ctx, key, value)
				return err
			}, func(ctx context.Context, key string) error {
				if _, err := s.Delete(ctx, key); err != nil {
					return err
				}
				return s.Compact(ctx)
			})
		})
	}, nil
}
