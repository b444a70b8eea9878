//go:build system

package encryption

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

// rounds of changes are enough for a snapshot after every two.
const rounds = 3

func errOf[T any](_ T, err error) error { return err }

// uses opens each ready-made structure but the sharded store, and writes the marker.
func uses(ctx context.Context, t *testing.T, cc copycat.CopyCat, ring *copycat.Keyring) map[string]func(key string) error {
	m := must(kv.Open[string](ctx, cc, "kv", kv.WithKeyring(ring)))(t)
	log := must(eventlog.Open[string](ctx, cc, "log", eventlog.WithKeyring(ring)))(t)
	q := must(queue.Open[string](ctx, cc, "queue", queue.WithKeyring(ring)))(t)
	v := must(value.Open[string](ctx, cc, "value", value.WithKeyring(ring)))(t)
	counter := must(value.OpenCounter(ctx, cc, "counter", value.WithKeyring(ring)))(t)
	l := must(lock.Open(ctx, cc, "lock", lock.WithKeyring(ring), lock.WithLabel(marker)))(t)
	set := must(lock.OpenSet(ctx, cc, "locks", lock.WithKeyring(ring)))(t)
	e := must(election.Open[string](ctx, cc, "election", election.WithKeyring(ring)))(t)
	g := must(group.Open[string](ctx, cc, "group", group.WithKeyring(ring)))(t)
	return map[string]func(string) error{
		"kv":       func(key string) error { return errOf(m.Put(ctx, key, marker)) },
		"log":      func(string) error { return errOf(log.Append(ctx, marker)) },
		"queue":    func(string) error { return errOf(q.Put(ctx, marker)) },
		"value":    func(key string) error { return errOf(v.Set(ctx, key)) },
		"counter":  func(string) error { return errOf(counter.Add(ctx, 1)) },
		"lock":     func(string) error { return must(l.Lock(ctx))(t).Unlock(ctx) },
		"locks":    func(key string) error { return errOf(set.Lock(ctx, key)) },
		"election": func(string) error { return must(e.Campaign(ctx, marker))(t).Resign(ctx) },
		"group":    func(key string) error { return errOf(g.Join(ctx, key, marker)) },
	}
}

func TestNoPlaintextAnywhere(t *testing.T) {
	c, ctx := startCluster(t, 3, 2), within(t)
	ring := keyring(t, 1)
	const control = "a value that is not encrypted"
	must(must(kv.Open[string](ctx, c.Nodes[0], "control"))(t).Put(ctx, "key", control))(t)

	all := uses(ctx, t, c.Nodes[0], ring)
	j := must(journals.Subscribe(ctx, c.Nodes[1], copycat.NamedID("journal"), copycat.WithKeyring(ring)))(t)
	all["journal"] = func(string) error { return errOf(j.Propose(ctx, marker)) }
	list := subscribeList(t, c.encrypted(1, ring), copycat.NamedID("channels"))
	all["channels"] = func(key string) error { list.Propose <- []byte(key); return nil }
	for name, use := range all {
		for i := range rounds {
			if err := use(fmt.Sprint(marker, i)); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
	}
	for name := range all {
		c.awaitStatus(2, copycat.NamedID(name), func(st copycat.StructureStatus) bool { return hasSnapshot(st) && st.Key == 1 })
	}
	subscribeList(t, c.encrypted(0, ring), copycat.NamedID("channels")).WaitFor(rounds)
	wantKeyError(t, errOf(kv.Open[string](ctx, c.Nodes[2], "kv")), copycat.ErrKeyMissing)
	wantKeyError(t, errOf(lock.Open(ctx, c.Nodes[2], "lock")), copycat.ErrKeyMissing)
	wantKeyError(t, errOf(kv.Open[string](ctx, c.encrypted(2, ring), "control")), copycat.ErrNotEncrypted)

	file := backUp(t, c.Nodes[2])
	if !bytes.Contains(file, []byte(control)) {
		t.Error("the search finds no plaintext in a backup")
	}
	restore(t, c.Nodes[2], file, "kv", "copy")
	wantKeyError(t, errOf(kv.Open[string](ctx, c.Nodes[2], "copy")), copycat.ErrKeyMissing)
	restored := must(kv.Open[string](ctx, c.encrypted(2, ring), "copy"))(t)
	must(restored.Put(ctx, marker, marker))(t)
	if got := must(restored.Get(ctx, marker+"2"))(t).Value; got != marker {
		t.Errorf("the restored map has %q", got)
	}
	c.wantNoMarker()
	if places := c.find(control); len(places) < 2 || !slices.Contains(places, "traffic") {
		t.Errorf("the search finds plaintext only in %v", places)
	}

	cfg := copycat.DefaultConfig()
	cfg.CopyCatPort, cfg.GossipPort, cfg.Profile, cfg.CopyCatDataDir = 0, 0, copycat.Local, t.TempDir()
	must(copycat.Restore(ctx, bytes.NewReader(file), cfg.CopyCatDataDir, copycat.RestoreOptions{}))(t)
	cc := must(copycat.NewCopyCat(cfg))(t)
	defer cc.Shutdown()
	wantChanges(t, must(journals.Subscribe(ctx, cc, copycat.NamedID("journal"), copycat.WithKeyring(ring)))(t), rounds)
}

func backUp(t *testing.T, cc copycat.CopyCat, only ...copycat.ID) []byte {
	t.Helper()
	var file bytes.Buffer
	must(copycat.Backup(within(t), cc, &file, copycat.BackupOptions{Structures: only}))(t)
	if bytes.Contains(file.Bytes(), []byte(marker)) {
		t.Error("plaintext in the backup")
	}
	return file.Bytes()
}

func restore(t *testing.T, cc copycat.CopyCat, file []byte, name, as string) {
	t.Helper()
	opt := copycat.RestoreOptions{Structures: []copycat.ID{*copycat.NamedID(name)}, Names: []string{name, as}}
	must(copycat.RestoreStructure(within(t), cc, bytes.NewReader(file), copycat.NamedID(as), opt))(t)
}

func TestShardedStore(t *testing.T) {
	long.Only(t)
	c, ctx := startCluster(t, 4, 4), within(t)
	ring := keyring(t, 1)
	stores := []*sharded.Store[string]{must(sharded.Open[string](ctx, c.Nodes[0], "store", sharded.WithShards(2), sharded.WithKeyring(ring)))(t)}
	wantKeyError(t, errOf(sharded.Open[string](ctx, c.Nodes[1], "store")), copycat.ErrKeyMissing)
	wantKeyError(t, errOf(sharded.Open[string](ctx, c.encrypted(1, must(copycat.NewKeyring(1, secret(9)))(t)), "store")), copycat.ErrWrongKey)
	for n := 1; n < len(c.Nodes); n++ { // more servers than a shard has owners, so that some forward
		stores = append(stores, must(sharded.Open[string](ctx, c.encrypted(n, ring), "store"))(t))
	}
	const keys = 24
	wantKeys := func(s *sharded.Store[string]) {
		t.Helper()
		for i := range keys {
			if got, _, err := s.Get(ctx, fmt.Sprint(marker, i), copycat.Linearizable); err != nil || got.Value != marker {
				t.Fatalf("key %d has %q: %v", i, got.Value, err)
			}
		}
	}
	for i := range keys {
		must(stores[i%len(stores)].Put(ctx, fmt.Sprint(marker, i), marker))(t)
	}
	check(t, errors.Join(ring.Add(2, secret(2)), ring.Use(2)))
	check(t, stores[1].Grow(ctx, 3))
	await(t, func() error {
		if st, err := stores[0].Status(ctx); err != nil || st.Key != 2 {
			return fmt.Errorf("the store has the status %+v: %w", st, err)
		}
		for _, n := range c.Nodes {
			for _, st := range n.Status().Structures {
				if st.Kind == "shard" && !hasOnlyKey(2)(st) {
					return fmt.Errorf("a shard has the status %+v", st)
				}
			}
		}
		return nil
	})
	check(t, ring.Remove(1))
	for _, s := range stores {
		wantKeys(s)
	}
	if !slices.ContainsFunc(c.tapes(), func(r *tape) bool { return r.has("sharded/store") }) {
		t.Error("no request was forwarded")
	}

	restore(t, c.Nodes[0], backUp(t, c.Nodes[0], *copycat.NamedID("store")), "store", "copy")
	wantKeyError(t, errOf(sharded.Open[string](ctx, c.Nodes[0], "copy")), copycat.ErrKeyMissing)
	wantKeys(must(sharded.Open[string](ctx, c.encrypted(0, keyring(t, 2)), "copy"))(t))

	must(sharded.Open[string](ctx, c.Nodes[0], "plain", sharded.WithShards(1)))(t)
	wantKeyError(t, errOf(sharded.Open[string](ctx, c.encrypted(1, ring), "plain")), copycat.ErrNotEncrypted)
	c.wantNoMarker()
}

// interrupted calls during once, when it holds more than a shard map.
type interrupted struct {
	file   bytes.Buffer
	during func()
}

func (w *interrupted) Write(p []byte) (int, error) {
	if w.file.Len()+len(p) > 100<<10 {
		w.during()
	}
	return w.file.Write(p)
}

func TestStoreGrowsDuringItsBackup(t *testing.T) {
	long.Only(t)
	c, ctx := startCluster(t, 1, 0), within(t)
	cc, value := c.encrypted(0, keyring(t, 1)), strings.Repeat(marker, 4000)
	s := must(sharded.Open[string](ctx, cc, "store", sharded.WithShards(2)))(t)
	const keys = 24
	for i := range keys {
		must(s.Put(ctx, fmt.Sprint(i), value))(t)
	}
	var grown error
	w := &interrupted{during: sync.OnceFunc(func() { grown = s.Grow(ctx, 4) })}
	info, err := copycat.Backup(ctx, cc, w, copycat.BackupOptions{})
	if check(t, errors.Join(err, grown)); len(info.Structures) != 5 {
		t.Fatalf("the backup has %+v, want the map and four shards", info.Structures)
	}
	restore(t, cc, w.file.Bytes(), "store", "copy")
	s = must(sharded.Open[string](ctx, cc, "copy"))(t)
	for i := range keys {
		if got, _, err := s.Get(ctx, fmt.Sprint(i), copycat.Linearizable); err != nil || got.Value != value {
			t.Errorf("key %d has %d bytes: %v", i, len(got.Value), err)
		}
	}
	check(t, cc.DeleteDataStructure(ctx, copycat.NamedID("store")))
	if left := must(cc.DataStructures(ctx))(t); slices.ContainsFunc(left, func(d copycat.DataStructure) bool { return d.Parent == *copycat.NamedID("store") }) {
		t.Errorf("shards are left: %+v", left)
	}
	c.wantNoMarker()
}
