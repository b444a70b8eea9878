package main

import (
	"context"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/examples/distmap/mappb"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// simulate runs a test on whole nodes, in virtual time.
func simulate(t *testing.T, nodes int, test func(*testing.T, *virtual.Cluster)) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: nodes, Configure: func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 5 }}, test)
}

func open(t *testing.T, cc copycat.CopyCat) *Map {
	t.Helper()
	return rig.Must(Subscribe(cc, mapID, slog.New(slog.DiscardHandler)))(t)
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func TestApplyAndLoad(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *virtual.Cluster) {
		m := open(t, c.Node(0))
		for _, op := range []*mappb.Operation{
			{Key: "a", Value: "1"}, {Key: "b", Value: "2"}, {Key: "a", Value: "3", Writer: []byte("older build"), Request: 1},
			{Key: "b", Delete: true}, {Key: "never there", Delete: true}, {Key: "empty"}, {}, {Key: "barrier", Barrier: true},
		} {
			rig.Is(t, m.write(t.Context(), op), nil)
		}
		want := map[string]string{"a": "3", "empty": "", "": ""}
		rig.Equal(t, rig.Must(m.All())(t), want)

		time.Sleep(10 * time.Second)
		late := open(t, c.Node(0))
		rig.Is(t, late.Sync(t.Context()), nil)
		rig.Equal(t, rig.Must(late.All())(t), want)
		rig.Equal(t, late.snapshots.Load(), 1)
	})
}

func TestNoSnapshotAfterUnknownData(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *virtual.Cluster) {
		m := open(t, c.Node(0))
		rig.Is(t, m.Put(t.Context(), "k", "v"), nil)
		rig.Is(t, m.ch.Propose(t.Context(), []byte("no operation")), nil)
		rig.Equal(t, rig.Must(m.All())(t), map[string]string{"k": "v"})
		rig.Is(t, m.Close(t.Context()), nil)
		rig.Is(t, rig.Err(m.snapshot()), errUnknownData)

		newField := []byte{15 << 3, 1} // field 15 is 1
		m.load(rig.Must((&mappb.ReplicatMap{M: map[string]string{"k": "v", "": ""}}).Marshal())(t), nil)
		rig.Must(m.snapshot())(t)
		m.apply(newField)
		rig.Is(t, rig.Err(m.snapshot()), errUnknownData)
		m.load(newField, nil)
		rig.Is(t, rig.Err(m.snapshot()), errUnknownData)
	})
}

// TestReloadFails: a copy that has missed a snapshot says so, does not pass its
// state on, and is whole again after the next one.
func TestReloadFails(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *virtual.Cluster) {
		m := open(t, c.Node(0))
		rig.Is(t, m.Put(t.Context(), "old", "1"), nil)
		m.load([]byte("no snapshot"), nil)
		rig.Is(t, rig.Err(m.All()), ErrStale)
		if _, err := m.snapshot(); err == nil {
			t.Fatal("the provider passes an incomplete copy on")
		}
		m.load(nil, nil)
		rig.Is(t, m.Put(t.Context(), "new", "2"), nil)
		rig.Equal(t, rig.Must(m.All())(t), map[string]string{"new": "2"})
	})
}

// TestNoReadsAfterTheDiskHasFailed: nothing arrives any more, long before the subscription ends.
func TestNoReadsAfterTheDiskHasFailed(t *testing.T) {
	simulate(t, 1, func(t *testing.T, c *virtual.Cluster) {
		m := open(t, c.Node(0))
		rig.Is(t, m.Put(t.Context(), "k", "v"), nil)
		c.SetDiskFault(0, func(memfs.Op, string, int64, int64) error { return syscall.EIO })
		rig.Is(t, m.Put(within(t, time.Minute), "k", "w"), copycat.ErrStorageFailed)
		time.Sleep(time.Second)
		rig.Is(t, rig.Err(m.All()), ErrStale)
	})
}

func TestCloseAndShutdown(t *testing.T) {
	simulate(t, 3, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		for _, tc := range []struct {
			end  func()
			want error
		}{{c.Heal, nil}, {func() { c.Stop(0) }, copycat.ErrOutcomeUnknown}} {
			m, pending := open(t, c.Node(0)), make(chan error, 1)
			rig.Is(t, m.Put(ctx, "k", "v"), nil)
			c.Isolate(0)
			go func() { pending <- m.Put(ctx, "k", "w") }()
			time.Sleep(time.Second)
			rig.Is(t, m.Close(within(t, time.Second)), context.DeadlineExceeded)
			tc.end()
			rig.Is(t, <-pending, tc.want)
			rig.Is(t, m.Close(ctx), nil)
			rig.Is(t, m.Put(ctx, "k", "late"), copycat.ErrNeverCommitted)
			rig.Is(t, rig.Err(m.All()), ErrStale)
		}
	})
}

func TestFlags(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ args, want string }{
		{"-http :1", "-http needs -node"},
		{"-node a stray", `unexpected argument "stray"`},
		{"-node a -profile moon", "-profile"},
	} {
		err := run(t.Context(), strings.Fields(c.args), t.Output(), t.Output())
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: error is %v, want %q", c.args, err, c.want)
		}
	}
	o, err := parse([]string{"-node", "a", "-peers", "h:1, h:2 h:3"}, t.Output())
	if err != nil || len(o.config.PeersToContact) != 3 || o.config.CopyCatDataDir != "./distmap-a" {
		t.Errorf("options are %+v, %v", o.config, err)
	}
}
