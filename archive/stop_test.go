package archive_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// slowCreates delays the creation of the objects whose names contain part. The result signals each start.
// If stored, only the answer is late, so that a canceled request has taken effect.
func (r *rig) slowCreates(part string, delay time.Duration, stored bool) <-chan struct{} {
	began := make(chan struct{}, 1)
	r.store.SetHook(func(ctx context.Context, op memstore.Op, name string, do func() error) error {
		if op != memstore.Create || !strings.Contains(name, part) {
			return do()
		}
		if stored {
			err := do()
			do = func() error { return err }
		}
		select {
		case began <- struct{}{}:
		default:
		}
		select {
		case <-time.After(delay):
			return do()
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return began
}

func (r *rig) putLast(name string) {
	r.t.Helper()
	_, err := r.openMap(r.Node(0), name).Put(r.t.Context(), "n", "last")
	r.must(err)
}

// expectLast checks that the latest moment has the write of putLast.
func (r *rig) expectLast(name string) {
	r.t.Helper()
	as, err := r.restore(r.Node(0), name, archive.Point{})
	r.must(err)
	if e, err := r.openMap(r.Node(0), as).Get(r.t.Context(), "n"); err != nil || e.Value != "last" {
		r.t.Errorf("the archive has %q in %s: %v", e.Value, name, err)
	}
}

func TestStopDuringAnUploadKeepsTheLastWrite(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, c := range map[string]struct {
		part  string
		after time.Duration
	}{
		"a round":              {"/round/", 3 * second},
		"the first round":      {"/round/", 0},
		"the first checkpoint": {"/checkpoint/", 0},
	} {
		for _, stored := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", stored: ", stored), func(t *testing.T) {
				simulate(t, 1, func(t *testing.T, r *rig) {
					orders := r.openMap(r.Node(0), "orders")
					began := r.slowCreates(c.part, 300*time.Millisecond, stored)
					r.archiveOn(0, r.store, archive.Options{})
					if <-began; c.after > 0 {
						time.Sleep(c.after)
						_, err := orders.Put(t.Context(), "n", "earlier")
						r.must(err)
						<-began
					}
					r.putLast("orders")
					r.Shutdown(0)
					r.must(r.Start(0))
					r.expectLast("orders")
				})
			})
		}
	}
}

func TestStopWaitsForTheBasesOfNewStructures(t *testing.T) {
	t.Parallel()
	for structures, delay := range map[int]time.Duration{1: second, 30: 200 * time.Millisecond} {
		t.Run(fmt.Sprint(structures), func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, r *rig) {
				stop := r.archiveOn(0, r.store, archive.Options{Interval: time.Minute})
				time.Sleep(3 * second)
				r.slowCreates("/data/", delay, false)
				for i := range structures {
					r.putLast(fmt.Sprint("new", i))
				}
				stop()
				if got := len(r.verify(time.Time{}).Structures); got != structures {
					t.Fatalf("the archive has %d structures", got)
				}
				r.expectLast("new0")
			})
		})
	}
}

func TestHungBaseLeavesTheLatestMomentRestorable(t *testing.T) {
	t.Parallel()
	for _, age := range []time.Duration{0, second, 2 * second} {
		t.Run(age.String(), func(t *testing.T) {
			simulate(t, 1, func(_ *testing.T, r *rig) {
				r.openMap(r.Node(0), "orders")
				stop := r.archiveOn(0, r.store, archive.Options{})
				time.Sleep(3300 * time.Millisecond)
				r.slowCreates("/data/", time.Hour, false)
				r.putLast("new")
				time.Sleep(age)
				r.putLast("orders")
				r.Within(2*second, "the stop", stop)
				r.verify(time.Time{})
				r.expectLast("orders")
			})
		})
	}
}

func TestStopContinuesACanceledRoundWithABase(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		stop := r.archiveOn(0, r.store, archive.Options{})
		time.Sleep(3 * second)
		began := r.slowCreates("/round/", 300*time.Millisecond, true)
		orders := r.counter(r.Node(0), "orders")
		<-began
		r.putLast("orders")
		stop()
		r.expectLast("orders")

		r.archiveOn(0, r.store, archive.Options{})
		r.count(orders, 8*second)
		r.expect(r.Node(0), orders, time.Now().Add(-2*second))
		r.expectNoWarnings()
	})
}

func TestStopGivesUpAHungRoundAtOnce(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(_ *testing.T, r *rig) {
		stop := r.archiveOn(0, r.store, archive.Options{})
		time.Sleep(3 * second)
		began := r.slowCreates("/round/", time.Hour, false)
		r.openMap(r.Node(0), "orders")
		<-began
		r.store.SetHook(nil)
		r.putLast("orders")
		r.Within(10*time.Millisecond, "the stop", stop) // the other nodes may be stopping too
		r.expectLast("orders")
	})
}

func TestStopDuringAnUploadAcrossSites(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const sites, nodes, structures = 3, 9, 100
	simulateWith(t, virtual.Options{Nodes: nodes, Configure: func(i int, cfg *copycat.Config) {
		cfg.Profile, cfg.DataCenter, cfg.NonVoting = copycat.WAN, fmt.Sprint("dc", i%sites), i >= sites
	}}, func(t *testing.T, r *rig) {
		for i := range structures {
			r.openMap(r.Node(i%nodes), fmt.Sprint("map", i))
		}
		for a := range nodes {
			for b := range a {
				if a%sites != b%sites {
					r.SetLatency(a, b, 50*time.Millisecond)
				}
			}
		}
		orders := r.counter(r.Node(0), "orders")
		stop := r.archiveOn(0, r.store, archive.Options{})
		r.Crash(nodes - 1)
		r.count(orders, 30*second)
		began := r.slowCreates("/round/", 300*time.Millisecond, true)
		_, err := orders.m.Put(t.Context(), "n", "earlier")
		r.must(err)
		<-began
		_, err = orders.m.Put(t.Context(), "n", "last")
		r.must(err)
		stop()
		r.expectLast("orders")
	})
}

// countRounds counts the attempts to create a round. Bases hang.
func (r *rig) countRounds() *atomic.Int32 {
	count := new(atomic.Int32)
	r.store.SetHook(func(ctx context.Context, op memstore.Op, name string, do func() error) error {
		switch {
		case op != memstore.Create:
		case strings.Contains(name, "/round/"):
			count.Add(1)
		case strings.Contains(name, "/data/"):
			<-ctx.Done()
			return ctx.Err()
		}
		return do()
	})
	return count
}

func TestStopRepeatsNoRoundWithoutTheBase(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		stop := r.archiveOn(0, r.store, archive.Options{Interval: time.Minute})
		time.Sleep(3 * second)
		rounds := r.countRounds()
		r.putLast("new")
		if stop(); rounds.Load() != 1 {
			t.Errorf("the stop writes %d rounds", rounds.Load())
		}
	})
}

func TestStopDoesNotContinueAnotherArchiversRound(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, r *rig) {
		r.openMap(r.Node(0), "orders")
		stop := r.archiveOn(0, r.store, archive.Options{})
		time.Sleep(3 * second)
		began := r.slowCreates("/round/", time.Hour, false)
		r.putLast("orders")
		<-began
		rounds := r.countRounds()
		stopOther := r.archiveOn(1, r.store, archive.Options{})
		time.Sleep(20 * second)
		if stopOther(); rounds.Swap(0) == 0 {
			t.Fatal("the other archiver has not taken over")
		}
		if stop(); rounds.Load() > 1 {
			t.Errorf("the stop attempts %d rounds", rounds.Load())
		}
		r.expectLast("orders")
	})
}

func TestStopResignsAfterAHungLastRound(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(_ *testing.T, r *rig) {
		stop := r.archiveOn(0, r.store, archive.Options{})
		time.Sleep(3 * second)
		r.archiveOn(1, r.store, archive.Options{})
		time.Sleep(3 * second)
		r.slowCreates("/round/", time.Hour, false)
		stop()
		began := r.slowCreates("/round/", 0, false)
		r.Within(second, "the takeover", func() { <-began })
	})
}
