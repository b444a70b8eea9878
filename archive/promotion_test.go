package archive_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// The nodes of simulateSites.
const mainSite, standbySite = 0, 1

// simulateSites runs two sites of one node each.
func simulateSites(t *testing.T, test func(*testing.T, *rig)) {
	t.Helper()
	sites := func(i int, cfg *copycat.Config) { cfg.DataCenter = []string{"main", "standby"}[i] }
	simulateWith(t, virtual.Options{Nodes: 2, Configure: sites}, func(t *testing.T, r *rig) {
		r.must(copycat.SetPrimaryDataCenter(t.Context(), r.Node(mainSite), "main"))
		test(t, r)
	})
}

func (r *rig) promote(node int) {
	r.t.Helper()
	_, err := copycat.Promote(r.t.Context(), r.Node(node), copycat.PromoteOptions{})
	r.must(err)
}

// Retention shortens only the promoted timeline. That must not make the abandoned one the only candidate.
func TestAbandonedTimelineDoesNotOutlastItsRival(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulateSites(t, func(t *testing.T, r *rig) {
		old := r.counter(r.Node(mainSite), "orders")
		r.archive(archive.Options{Keep: 12 * second})
		r.count(old, 10*second)
		r.Isolate(standbySite)
		time.Sleep(15 * second)
		r.promote(standbySite)
		r.count(old, 15*second)
		at := time.Now().Add(-4 * second)
		r.expectAmbiguous(at)
		r.Crash(mainSite)
		r.count(r.counter(r.Node(standbySite), "orders"), 30*second)
		r.expectAmbiguous(at)
	})
}

// The times that a wrong clock has used come again, and expire in the timeline that follows.
func TestSealedTimelineDoesNotOutlastItsRival(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.stepClocks(20 * second)
		r.archive(archive.Options{Keep: 8 * second})
		r.count(c, 5*second)
		at := time.Now().Add(18 * second)
		r.stepClocks(-20 * second)
		r.count(c, 40*second)
		r.expectAmbiguous(at)
	})
}

// The site that has lost still shows its replicas for a moment after the link has healed.
func TestAbandonedReplicasAreNotArchived(t *testing.T) {
	t.Parallel()
	for name, promoted := range map[string][]int{"standby": {standbySite}, "standby, main": {standbySite, mainSite}, "main, standby": {mainSite, standbySite}} {
		t.Run(name, func(t *testing.T) {
			if name != "main, standby" {
				long.Only(t)
			}
			simulateSites(t, func(t *testing.T, r *rig) {
				winner := promoted[len(promoted)-1]
				loser := 1 - winner
				shared := r.counter(r.Node(mainSite), "orders")
				r.archive(archive.Options{Interval: 100 * time.Millisecond})
				r.count(shared, 10*second)
				early := time.Now().Add(-second)
				heal := r.Isolate(standbySite)
				for _, site := range promoted {
					time.Sleep(15 * second)
					r.promote(site)
				}
				r.count(r.counter(r.Node(loser), "abandoned"), 5*second)
				c := r.counter(r.Node(winner), "orders")
				c.proposed, c.acked = shared.proposed, shared.acked
				r.count(c, 5*second)
				r.SlowDisk(loser, 300*time.Millisecond)
				heal()
				healed := time.Now()
				r.count(c, 20*second)
				r.SlowDisk(loser, 0)

				r.expect(r.Node(winner), shared, early)
				r.expectAmbiguous(time.Time{})
				all := r.timelines()
				r.timelineName = all[len(all)-1].Name
				r.expect(r.Node(winner), c, time.Now().Add(-2*second))
				for at := healed; at.Before(healed.Add(15 * second)); at = at.Add(200 * time.Millisecond) {
					info, err := verify(t.Context(), r.store, archive.Point{Time: at, Timeline: r.timelineName})
					if err != nil || len(info.Structures) != 1 {
						t.Fatalf("%v after the link has healed: %+v, %v", at.Sub(healed), info.Structures, err)
					}
				}
			})
		})
	}
}

// The main site has the lower node ID. Its writer waits for the store, so it still claims the work when the link heals.
func TestAbandonedWriterDoesNotDisplaceThePromotedOne(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulateSites(t, func(t *testing.T, r *rig) {
		old := r.counter(r.Node(mainSite), "orders")
		r.archive(archive.Options{})
		r.count(old, 5*second)
		abandoned := r.timeline().Name
		heal := r.Isolate(standbySite)
		time.Sleep(15 * second)
		r.promote(standbySite)
		c := r.counter(r.Node(standbySite), "orders")
		r.count(c, 10*second)

		r.store.SetHook(func(_ context.Context, _ memstore.Op, name string, do func() error) error {
			if strings.HasPrefix(name, abandoned+"/") {
				time.Sleep(10 * second)
			}
			return do()
		})
		r.count(old, second)
		heal()
		r.count(c, 20*second)
		r.store.SetHook(nil)

		all := r.timelines()
		if gaps := all[len(all)-1].Gaps; len(gaps) > 0 {
			t.Errorf("the promoted timeline has the gaps %v", gaps)
		}
		if r.archiver() != standbySite {
			t.Error("the promoted site has lost the work")
		}
	})
}
