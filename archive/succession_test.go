package archive_test

import (
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// The old cluster runs on after the restore, and takes no writes.
func TestOldClusterMayStopAfterTheRestore(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, crash := range map[string]bool{"orderly stop": false, "crash": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(_ *testing.T, r *rig) {
				_, stop := r.work(0)
				time.Sleep(2 * second)
				machine := r.restoreCluster()
				time.Sleep(second)
				bothRan := time.Now()
				r.Crash(0) // an election adds to the log, and is no change either
				r.Restart(0)
				stop()
				stop = r.archiveOn(0, r.store, archive.Options{})
				time.Sleep(70 * second)
				if crash {
					r.Crash(0)
				}
				stop()
				if !crash {
					r.Stop(0)
				}
				cluster, _ := r.work(machine)
				for range 26 {
					r.expectNoWarnings()
					time.Sleep(5 * second)
				}
				r.expectCluster(time.Time{}, cluster)
				r.expectAmbiguous(bothRan)
			})
		})
	}
}

func (r *rig) expectAmbiguityWarning(node int, other string) {
	r.t.Helper()
	r.expectAmbiguous(time.Time{})
	if w := r.warning(node, copycat.ConditionArchiveFailed); !strings.Contains(w, "must name a timeline") || !strings.Contains(w, other) {
		r.t.Errorf("node %d warns %q, want the timeline of %s", node, w, other)
	}
}

func TestChangeAfterTheRestoreIsAmbiguousAndReported(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, change := range map[string]func(*rig, *counter){
		"write":    func(r *rig, c *counter) { r.count(c, time.Millisecond) },
		"creation": func(r *rig, _ *counter) { r.openMap(r.Node(0), "more") },
		"deletion": func(r *rig, _ *counter) {
			r.must(r.Node(0).DeleteDataStructure(r.t.Context(), copycat.NamedID("orders")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, r *rig) {
				old, stop := r.work(0)
				c := r.counter(r.Node(0), "orders")
				time.Sleep(2 * second)
				machine := r.restoreCluster()
				time.Sleep(second)
				change(r, c)
				time.Sleep(2 * second)
				stop()
				r.Stop(0)
				cluster, _ := r.work(machine)
				time.Sleep(5 * second)
				r.expectAmbiguityWarning(machine, old)

				for name := range r.store.Objects() {
					if strings.HasPrefix(name, old) {
						r.must(r.store.Delete(t.Context(), name))
					}
				}
				time.Sleep(70 * second)
				r.expectNoWarnings()
				r.expectCluster(time.Time{}, cluster)
			})
		})
	}
}

// Both clusters warn of a drill beside an idle production. The drill ends first, so it has replaced nothing.
func TestDrillBesideIdleProductionIsReported(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 1, func(_ *testing.T, r *rig) {
		production, stopProduction := r.work(0)
		time.Sleep(2 * second)
		machine := r.restoreCluster()
		drill, stopDrill := r.work(machine)
		time.Sleep(75 * second)
		r.expectAmbiguityWarning(machine, production)
		stopDrill()
		r.Stop(machine)
		time.Sleep(10 * time.Minute)
		r.expectAmbiguityWarning(0, drill)
		stopProduction()
		r.expectAmbiguous(time.Time{})
	})
}
