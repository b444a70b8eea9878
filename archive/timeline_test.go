package archive_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// localNode starts a cluster of one node, in real time.
func localNode(t *testing.T, dir string) copycat.CopyCat {
	t.Helper()
	cfg := copycat.DefaultConfig()
	cfg.Hostname, cfg.CopyCatDataDir, cfg.CopyCatPort, cfg.GossipPort = "127.0.0.1", dir, 0, 0
	cfg.Logger = slog.New(slog.DiscardHandler)
	cc, err := copycat.NewCopyCat(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cc.Shutdown)
	return cc
}

// archiveUntil runs an archiver until the archive has a moment after the call.
func archiveUntil(t *testing.T, cc copycat.CopyCat, store archive.Store, opt archive.Options) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	began := time.Now()
	go func() { done <- archive.Run(ctx, cc, store, opt) }()
	stop = sync.OnceFunc(func() { cancel(); <-done })
	t.Cleanup(stop)
	for {
		all, _ := archive.Describe(ctx, store)
		for _, d := range all {
			if n := len(d.Ranges); d.ClusterID == cc.Status().ClusterID && n > 0 && d.Ranges[n-1].To.After(began) {
				return stop
			}
		}
		if time.Since(began) > 5*time.Minute {
			t.Fatalf("the archive is not current: %+v, %v", all, cc.Status().Conditions)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// Clusters that are restored from an archive, and then write to it, get timelines of their own.
func TestDrillsHaveTheirOwnTimelines(t *testing.T) {
	long.Only(t)
	t.Parallel()
	r, store := &rig{t: t}, archive.Dir(t.TempDir())
	put := func(cc copycat.CopyCat, value string) (old string) {
		m := r.openMap(cc, "orders")
		e, _ := m.Get(t.Context(), "key")
		_, err := m.Put(t.Context(), "key", value)
		r.must(errors.Join(err, m.Close(t.Context())))
		return e.Value
	}
	production := localNode(t, t.TempDir())
	put(production, "production")
	stop := archiveUntil(t, production, store, archive.Options{})
	all, err := archive.Describe(t.Context(), store)
	r.must(err)
	name := all[0].Name
	for i := range 2 {
		in, err := archive.Open(t.Context(), store, archive.Point{Timeline: name})
		r.must(err)
		dir := t.TempDir()
		_, err = copycat.Restore(t.Context(), in, dir, copycat.RestoreOptions{})
		r.must(errors.Join(err, in.Close()))
		drill := localNode(t, dir)
		if got := put(drill, fmt.Sprint("drill ", i)); got != "production" {
			t.Errorf("drill %d has restored %q", i, got)
		}
		archiveUntil(t, drill, store, archive.Options{Keep: time.Millisecond})()
		_, err = archive.Open(t.Context(), store, archive.Point{}) // production is idle, and has written nothing since
		if e := as[*archive.AmbiguousError](t, err); !slices.Contains(e.Timelines, name) {
			t.Error(err)
		}
	}
	stop()
	if all, err = archive.Describe(t.Context(), store); err != nil || len(all) != 3 {
		t.Fatalf("%d timelines, %v", len(all), err)
	}
	_, err = archive.Open(t.Context(), store, archive.Point{Time: all[2].Ranges[0].To})
	if e := as[*archive.AmbiguousError](t, err); !slices.Contains(e.Timelines, name) || !slices.Contains(e.Timelines, all[2].Name) {
		t.Error(err)
	}
	if _, err := verify(t.Context(), store, archive.Point{Time: all[0].Ranges[0].From}); err != nil {
		t.Errorf("before the drills: %v", err)
	}
	if _, err := archive.Open(t.Context(), store, archive.Point{Timeline: "other"}); !errors.Is(err, copycat.ErrConfig) || !strings.Contains(err.Error(), name) {
		t.Error(err)
	}
}

// After a promotion the old site may go on, and archive. It stays in the old timeline.
// A writer that fails between its first round and that round's checkpoint leaves no damage behind.
func TestRoundsBeforeTheFirstCheckpoint(t *testing.T) {
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "c")
		r.store.SetHook(func(_ context.Context, op memstore.Op, name string, do func() error) error {
			if op == memstore.Create && strings.Contains(name, "/checkpoint/") {
				return errors.New("the store is down")
			}
			return do()
		})
		r.archive(archive.Options{})
		r.count(c, 15*second)
		early := time.Now()
		if _, err := verify(t.Context(), r.store, archive.Point{Time: early}); !errors.Is(err, archive.ErrEmpty) {
			t.Errorf("without a checkpoint: %v", err)
		}
		r.count(c, second)
		r.store.SetHook(nil)
		r.count(c, 15*second)
		_, err := verify(t.Context(), r.store, archive.Point{Time: early})
		r.expect(r.Node(0), c, as[*archive.NotCoveredError](t, err).After)
	})
}

func TestPromotionBeginsTimeline(t *testing.T) {
	long.Only(t)
	t.Parallel()
	sites := func(i int, cfg *copycat.Config) { cfg.DataCenter = []string{"main", "main", "standby"}[i] }
	simulateWith(t, virtual.Options{Nodes: 3, Configure: sites}, func(t *testing.T, r *rig) {
		r.must(copycat.SetPrimaryDataCenter(t.Context(), r.Node(0), "main"))
		old := r.counter(r.Node(0), "orders")
		r.archive(archive.Options{})
		r.count(old, 10*second)
		split := time.Now()
		r.Isolate(2)
		time.Sleep(15 * second)
		_, err := copycat.Promote(t.Context(), r.Node(2), copycat.PromoteOptions{})
		r.must(err)
		promoted := r.counter(r.Node(2), "orders")
		promoted.proposed, promoted.acked = slices.Clone(old.proposed), slices.Clone(old.acked)
		r.count(promoted, 10*second)
		at := time.Now()
		r.count(old, 10*second)
		r.count(promoted, 2*second)

		_, err = archive.Open(t.Context(), r.store, archive.Point{Time: at})
		names := as[*archive.AmbiguousError](t, err).Timelines
		r.expect(r.Node(2), old, split)
		r.timelineName = names[1]
		r.expect(r.Node(2), promoted, at)
		r.timelineName = names[0]
		r.expect(r.Node(2), old, at.Add(9*second))
	})
}
