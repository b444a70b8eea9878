//go:build system

package integration

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/disk/stores"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/wal"
)

const (
	// emptyDisk is what a node without data may use: a segment, the ballast, and a few MiB of history and log.
	emptyDisk = (64 + 16 + 12) << 20
	// spaceValues of spaceValue exceed a segment.
	spaceValues = 160
)

var spaceValue = make([]byte, 512<<10)

func startOnMemory(t *testing.T, n int) []*memNode {
	t.Helper()
	var nodes []*memNode
	for i := range n {
		m := &memNode{cfg: testConfig(t, fmt.Sprint("dc", i)), disk: memfs.New(), cold: wal.NewMemCold()}
		m.cfg.CopyCatDataDir = "data"
		m.cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil)).With("node", i)
		if i > 0 {
			m.cfg.PeersToContact = []string{nodes[0].Status().GossipAddress}
		}
		m.start(t)
		nodes = append(nodes, m)
	}
	for _, m := range nodes {
		waitStatus(t, m, "all nodes alive", func(s copycat.Status) bool { return alive(s) == n })
		requireIs(t, m.WaitHealthy(t.Context()), nil)
	}
	return nodes
}

// fillDisks plays another program that takes every free byte.
func fillDisks(t *testing.T, nodes ...*memNode) {
	t.Helper()
	for _, m := range nodes {
		partOf[stores.Stores](t, m.CopyCat, "stores").Log.Yield()
		m.disk.SetCapacity(m.disk.Used())
	}
	for _, m := range nodes {
		waitStatus(t, m, "a full disk", func(s copycat.Status) bool { return errors.Is(s.Storage, copycat.ErrDiskFull) })
	}
}

func patiently(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// filled is a structure that holds values.
type filled struct {
	add   func(ctx context.Context, i int) error
	purge func(ctx context.Context) error
}

func openFilled(t *testing.T, cc copycat.CopyCat, kind string) filled {
	ctx := patiently(t, time.Minute)
	each := func(f func(ctx context.Context, i int) error) func(context.Context) error {
		return func(ctx context.Context) (err error) {
			for i := 0; i < spaceValues && err == nil; i++ {
				err = f(ctx, i)
			}
			return err
		}
	}
	switch kind {
	case "queue":
		q := modelrig.Must(queue.Open[[]byte](ctx, cc, kind))(t)
		return filled{
			func(ctx context.Context, _ int) error { _, err := q.Put(ctx, spaceValue); return err },
			each(func(ctx context.Context, _ int) error {
				d, err := q.Take(ctx)
				if err != nil {
					return err
				}
				return d.Ack(ctx)
			}),
		}
	case "eventlog":
		l := modelrig.Must(eventlog.Open[[]byte](ctx, cc, kind))(t)
		return filled{
			func(ctx context.Context, _ int) error { _, err := l.Append(ctx, spaceValue); return err },
			func(ctx context.Context) error { return l.SetRetention(ctx, eventlog.Retention{MaxBytes: 1 << 20}) },
		}
	case "sharded":
		s := modelrig.Must(sharded.Open[[]byte](ctx, cc, kind, sharded.WithShards(2)))(t)
		return filled{
			func(ctx context.Context, i int) error { _, err := s.Put(ctx, fmt.Sprint(i), spaceValue); return err },
			each(func(ctx context.Context, i int) error { _, err := s.Delete(ctx, fmt.Sprint(i)); return err }),
		}
	}
	m := modelrig.Must(kv.Open[[]byte](ctx, cc, kind))(t)
	f := filled{
		func(ctx context.Context, i int) error { _, err := m.Put(ctx, fmt.Sprint(i), spaceValue); return err },
		func(ctx context.Context) error { _, err := m.DeleteRange(ctx, kv.Span{}); return err },
	}
	if kind == "whole structure" {
		f.purge = func(ctx context.Context) error { return cc.DeleteDataStructure(ctx, copycat.NamedID(kind)) }
	}
	return f
}

// TestPurgeFreesFullDisks deletes the data of each kind of structure while no disk has a byte left.
func TestPurgeFreesFullDisks(t *testing.T) {
	long.Only(t)
	for _, test := range []struct {
		kind    string
		nodes   int
		restart bool
	}{
		{"kv", 1, true}, {"queue", 1, false}, {"eventlog", 1, false}, {"sharded", 1, true}, {"whole structure", 1, true},
		{"kv", 3, false}, {"whole structure", 3, false},
	} {
		t.Run(fmt.Sprintf("%s on %d", test.kind, test.nodes), func(t *testing.T) {
			t.Parallel()
			simulate(t, func(t *testing.T) {
				nodes := startOnMemory(t, test.nodes)
				f := openFilled(t, nodes[0].CopyCat, test.kind)
				for i := range spaceValues {
					requireIs(t, f.add(patiently(t, time.Minute), i), nil)
				}
				fillDisks(t, nodes...)
				if test.restart {
					nodes[0].Shutdown()
					nodes[0].start(t)
					f = openFilled(t, nodes[0].CopyCat, test.kind)
				}
				for err := error(nil); !errors.Is(err, copycat.ErrDiskFull); { // one may pass before the next tick
					err = f.add(patiently(t, time.Second), 0)
				}
				goal := min(emptyDisk, nodes[0].disk.Used()-32<<20)
				requireIs(t, f.purge(patiently(t, time.Minute)), nil)
				purged := time.Now()
				for _, m := range nodes {
					waitStatus(t, m, "the space returns", func(copycat.Status) bool { return m.disk.Used() <= goal })
				}
				t.Logf("freed after %s", time.Since(purged))
			})
		})
	}
}

// TestFullNodeFailsNoCallElsewhere fills one disk of four, so that each healthy server forwards some calls.
func TestFullNodeFailsNoCallElsewhere(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes := startOnMemory(t, 4)
		var stores []*sharded.Store[int]
		for _, m := range nodes {
			stores = append(stores, modelrig.Must(sharded.Open[int](patiently(t, time.Minute), m.CopyCat, "store", sharded.WithShards(8)))(t))
		}
		work := func(round int) {
			for i, s := range stores[1:] {
				for k := range 24 {
					key := fmt.Sprint(i, "/", k)
					modelrig.Must(s.Put(patiently(t, 15*time.Second), key, round))(t)
					if e, _, err := s.Get(patiently(t, 15*time.Second), key, copycat.Linearizable); err != nil || e.Value != round {
						t.Fatalf("round %d: got %v, %v", round, e, err)
					}
				}
				m := modelrig.Must(kv.Open[int](patiently(t, 15*time.Second), nodes[i+1].CopyCat, fmt.Sprint("map ", round, i%2)))(t)
				modelrig.Must(m.Put(patiently(t, 15*time.Second), "key", round))(t)
			}
		}
		work(0)
		nodes[0].disk.SetCapacity(nodes[0].disk.Used()) // the first node leads the catalog
		for round := 1; round < 4; round++ {
			began := time.Now()
			work(round)
			t.Logf("round %d took %s", round, time.Since(began))
		}
		requireIs(t, nodes[0].Status().Storage, copycat.ErrDiskFull)
	})
}

func TestStartWithoutAFreeByte(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		m := startOnMemory(t, 1)[0]
		waitStatus(t, m, "the ballast", func(copycat.Status) bool { return m.disk.Used() >= (1+5)<<20 })
		m.Shutdown()
		m.disk.SetCapacity(m.disk.Used())
		m.start(t)
		requireIs(t, m.Status().Storage, copycat.ErrDiskFull)
	})
}
