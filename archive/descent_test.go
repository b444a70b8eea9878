package archive_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/structure/backup"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/wal"
)

// restoreCluster restores the latest moment on a new machine, and returns that machine.
func (r *rig) restoreCluster() int {
	r.t.Helper()
	in, err := archive.Open(r.t.Context(), r.store, archive.Point{})
	r.must(err)
	i := r.Add(nil)
	target := backup.Target{FS: r.Disk(i), Cold: wal.NewMemCold(), Clock: node.SystemClock{}, Dir: r.Config(i).CopyCatDataDir}
	_, err = backup.Restore(r.t.Context(), in, target, backup.RestoreOptions{})
	r.must(errors.Join(err, in.Close()))
	r.must(r.Start(i))
	return i
}

// work archives a node, and writes to it. It returns its cluster's ID.
func (r *rig) work(node int) (cluster string, stop func()) {
	stop = r.archiveOn(node, r.store, archive.Options{})
	r.count(r.counter(r.Node(node), "orders"), 4*second)
	return r.Node(node).Status().ClusterID, stop
}

func (r *rig) expectCluster(at time.Time, want string) {
	r.t.Helper()
	if got := r.verify(at).ClusterID; got != want {
		r.t.Errorf("the restore is of cluster %s, want %s", got, want)
	}
}

func (r *rig) expectAmbiguous(at time.Time) []archive.Candidate {
	r.t.Helper()
	_, err := archive.Open(r.t.Context(), r.store, archive.Point{Time: at})
	return as[*archive.AmbiguousError](r.t, err).Candidates
}

func TestEmptySuccessorIsAmbiguous(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		production, _ := r.work(0)
		before := time.Now().Add(-second)
		r.Wipe(0)
		time.Sleep(2 * time.Minute)
		r.Restart(0)
		r.archiveOn(0, r.store, archive.Options{})
		time.Sleep(2 * time.Minute)

		r.expectCluster(before, production)
		r.expectAmbiguous(time.Now().Add(-90 * second))
		got := r.expectAmbiguous(time.Time{})
		if len(got) != 2 || got[0].Structures != 1 || got[1].Structures != 0 || !strings.HasPrefix(got[1].Origin, "founded at") {
			t.Errorf("%+v", got)
		}
	})
}

// Each cluster is restored from the one before. The last succeeds the first even without the one between.
func TestRestoredClusterSucceedsItsAncestors(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		first, _ := r.work(0)
		r.Crash(0)
		time.Sleep(2 * second)
		machine := r.restoreCluster()
		middle, stop := r.work(machine)
		if got := r.expectAmbiguous(time.Time{}); !strings.Contains(got[1].Origin, "restored from cluster "+first) {
			t.Errorf("while the first cluster may be idle: %+v", got)
		}
		time.Sleep(70 * second)
		r.expectCluster(time.Time{}, middle)

		stop() // after an orderly stop, no idle round is awaited
		r.Stop(machine)
		time.Sleep(second)
		last, _ := r.work(r.restoreCluster())
		r.expectCluster(time.Time{}, last)
		for name := range r.store.Objects() {
			if strings.HasPrefix(name, middle) {
				r.must(r.store.Delete(t.Context(), name))
			}
		}
		r.expectCluster(time.Time{}, last)
	})
}

// Production goes on beside its drill, and then fails. A clock that is behind must not hide that it went on.
func TestDrillDoesNotSucceedProduction(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, offset := range []time.Duration{0, -day} {
		simulate(t, 1, func(_ *testing.T, r *rig) {
			r.StepClock(0, offset)
			r.work(0)
			r.work(r.restoreCluster())
			r.count(r.counter(r.Node(0), "orders"), 3*second)
			r.Crash(0)
			time.Sleep(5 * time.Minute)
			r.expectAmbiguous(time.Time{})
			r.expectAmbiguous(time.Now().Add(-2 * time.Minute))
		})
	}
}

// The restored node tells the others, which still know the descent when that node is gone.
func TestDescentOutlivesTheRestoredNode(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		first, stop := r.work(0)
		stop()
		r.Stop(0)
		time.Sleep(second)
		restored := r.restoreCluster()
		joined := r.Add(func(_ int, cfg *copycat.Config) { cfg.NonVoting = true })
		r.must(r.Start(joined))
		cluster, _ := r.work(joined)
		r.expectCluster(time.Time{}, cluster)
		r.Crash(restored)
		r.Crash(joined)
		r.Restart(joined)
		n, err := node.Of(r.Node(joined))
		r.must(err)
		if got := n.Archiving().Ancestors(); len(got) != 1 || got[0] != first {
			t.Errorf("the ancestors are %v, want %s", got, first)
		}
	})
}

// ed47a612 recorded no descent. Between its clusters, the times still decide.
func TestClustersWithoutDescentKeepTheirRule(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(_ *testing.T, r *rig) {
		r.work(0)
		r.Wipe(0)
		time.Sleep(2 * time.Minute)
		r.Restart(0)
		later, stop := r.work(0)
		stop()
		archive.DropDescent(r.store.Objects(), r.store.Put)
		r.expectCluster(time.Time{}, later)

		r.Crash(0)
		time.Sleep(second)
		restored, _ := r.work(r.restoreCluster())
		r.expectCluster(time.Time{}, restored)
	})
}
