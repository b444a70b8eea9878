package whole

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

var compactSeeds = flag.Uint64("whole.compactions", long.InGate[uint64](1, 6), "the number of seeds of TestCompactions")

// TestCompactions compacts beside an archive, and while pods come and go and new disks join.
func TestCompactions(t *testing.T) {
	long.Only(t)
	liveSeeds(t, *compactSeeds, func(t *testing.T, seed uint64) {
		p := fixedPlan(seed, 4, 40*second, "erased-map", "archive", "stop-pods")
		p.gap, p.ports = virtual.Pick(p.rand("gap"), 8*second, 20*second), drawPorts(p.rand("ports"))
		p.choose(0.5, []string{"wipe", "leave"})
		p.choose(0.3, []string{"erased-store", "non-voter", "wan", "reopen", "hasty", "jobs", "backup", "move-leader"})
		p.choose(0.25, []string{"isolate", "link", "split", "reset", "restart", "kill", "crash"})
		p.force(true, strings.FieldsFunc(*with, isComma)...)
		p.force(false, strings.FieldsFunc(*without, isComma)...)
		run(t, p)
	})
}

// stopPod starts a NonVoting node on a new machine, and shuts it down some seconds later. It never returns.
func stopPod(ctx context.Context, c *client, _ int) {
	if i, started := startJob(ctx, c); started {
		virtual.Sleep(ctx, virtual.Between(c.r, second, 8*second))
		c.c.Stop(i)
	}
}

// These workloads have structures of their own, because no watcher of the others may meet ErrCompacted.

// erasable is a map or a sharded store.
type erasable struct {
	name string
	put  func(ctx context.Context, key, value string) error
	// remove deletes a key, and returns what erases its value.
	remove func(ctx context.Context, key string) (compact func(context.Context) error, _ error)
}

// erase stores and deletes a unique value, and repeats the compaction until that succeeds. A backup must then lack the
// value, but have another one that was not deleted. An encrypted backup shows neither.
func (e erasable) erase(c *client) {
	c.operator = true // Compact waits for every replica, also for one that restarts
	c.pause(2*second, 8*second)
	secret, kept := fmt.Sprintf("secret %d.", c.unique()), fmt.Sprintf("kept %d.", c.unique())
	key := fmt.Sprint(c.unique()) // a put with an unknown outcome may arrive late, so no key is used twice
	if c.do("put "+key, func(ctx context.Context) error { return e.put(ctx, key, secret) }) != nil ||
		c.do("put kept "+key, func(ctx context.Context) error { return e.put(ctx, "kept/"+key, kept) }) != nil {
		return
	}
	compact, err := call(c, "delete "+key, func(ctx context.Context) (func(context.Context) error, error) { return e.remove(ctx, key) })
	if err != nil {
		return
	}
	for c.do("compact "+e.name, compact) != nil {
		if !c.pause(second, 5*second) {
			return
		}
	}
	if c.progress(); c.ring != nil {
		return
	}
	var backup bytes.Buffer
	_, err = call(c, "backup "+e.name, func(ctx context.Context) (copycat.BackupInfo, error) {
		return copycat.Backup(ctx, c.p.Node, &backup, copycat.BackupOptions{Structures: []copycat.ID{*copycat.NamedID(e.name)}})
	})
	hasSecret, hasKept := bytes.Contains(backup.Bytes(), []byte(secret)), bytes.Contains(backup.Bytes(), []byte(kept))
	if err == nil && (hasSecret || !hasKept) {
		c.violated("wrong erasure", "a backup of %s has %q: %t, and %q: %t", e.name, secret, hasSecret, kept, hasKept)
	}
}

// audit expects that one call erases a value from the disks of all running nodes, now that the archivers have stopped.
func (e erasable) audit(c *client) {
	const key = "audit"
	secret := fmt.Sprintf("secret %d.", c.unique())
	_, ok := must(c, "compact "+e.name, func(ctx context.Context) (none struct{}, _ error) {
		if err := e.put(ctx, key, secret); err != nil {
			return none, err
		}
		_ = copycat.TakeSnapshot(ctx, c.p.Node, copycat.NamedID(e.name)) // it fails if a pod that has shut down is a member
		compact, err := e.remove(ctx, key)
		if err != nil {
			return none, err
		}
		return none, compact(ctx)
	})
	for _, p := range c.c.Running() {
		if files := c.c.FilesWith(p.Index, secret); ok && len(files) > 0 {
			c.violated("wrong erasure", "%s has %q in %v", p.Name, secret, files)
		}
	}
}

func erasedMapWorkload(*world) (program, audit func(*client)) {
	const name = "erased-map"
	opener := func(c *client) func(context.Context) (*kv.Map[string], error) {
		return func(ctx context.Context) (*kv.Map[string], error) {
			return kv.Open[string](ctx, c.node(), name, kv.WithPlacement(c.placement()...))
		}
	}
	on := func(c *client, m *kv.Map[string]) erasable {
		put := func(ctx context.Context, key, value string) error {
			_, err := m.Put(ctx, key, value)
			return err
		}
		return erasable{name, put, func(ctx context.Context, key string) (func(context.Context) error, error) {
			deleted, err := m.Delete(ctx, key)
			return func(ctx context.Context) error {
				if err := m.Compact(ctx, deleted.Revision); err != nil {
					return err
				}
				if _, err := m.ViewAt(ctx, deleted.Revision-1); err == nil {
					c.violated("read before a compaction", "revision %d", deleted.Revision-1)
				}
				return nil
			}, err
		}}
	}
	program = func(c *client) { use(c, opener(c), func(c *client, m *kv.Map[string]) { on(c, m).erase(c) }) }
	return program, func(c *client) { inspect(c, opener(c), func(m *kv.Map[string]) { on(c, m).audit(c) }) }
}

func erasedStoreWorkload(*world) (program, audit func(*client)) {
	const name = "erased-store"
	opener := func(c *client) func(context.Context) (*sharded.Store[string], error) {
		return func(ctx context.Context) (*sharded.Store[string], error) {
			options := []sharded.Option{sharded.WithShards(2), sharded.WithPlacement(c.placement()...)}
			if c.ring != nil {
				options = append(options, sharded.WithKeyring(c.ring))
			}
			return sharded.Open[string](ctx, c.unkeyedNode(), name, options...)
		}
	}
	on := func(s *sharded.Store[string]) erasable {
		put := func(ctx context.Context, key, value string) error {
			_, err := s.Put(ctx, key, value)
			return err
		}
		return erasable{name, put, func(ctx context.Context, key string) (func(context.Context) error, error) {
			_, err := s.Delete(ctx, key)
			return s.Compact, err
		}}
	}
	program = func(c *client) { use(c, opener(c), func(c *client, s *sharded.Store[string]) { on(s).erase(c) }) }
	return program, func(c *client) { inspect(c, opener(c), func(s *sharded.Store[string]) { on(s).audit(c) }) }
}
