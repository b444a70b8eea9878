package archive_test

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// compact erases a counter's earlier values, and expects that one call does so in time.
func (r *rig) compact(c *counter, limit time.Duration) {
	r.t.Helper()
	view, err := c.m.View(r.t.Context())
	r.must(err)
	began := time.Now()
	r.must(c.m.Compact(r.t.Context(), view.Revision()))
	if took := time.Since(began); took > limit {
		r.t.Errorf("Compact took %v, want at most %v", took, limit)
	}
}

func TestCompactHurriesAnArchiverWithALongInterval(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.archiveOn(1, r.store, archive.Options{Interval: time.Minute})
		r.count(c, second)
		time.Sleep(130 * second)
		r.count(c, second)
		r.compact(c, 4*second)
		time.Sleep(2 * time.Minute)
		r.expectNoWarnings()
		if gaps := r.timeline().Gaps; len(gaps) > 0 {
			t.Errorf("the archive has the gaps %v", gaps)
		}
		r.expect(r.Node(0), c, c.acked[len(c.acked)-1].Add(10*second))
	})
}

func TestCompactWaitsForAnArchiverWhoseStoreIsDown(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, 3, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.archiveOn(1, r.store, archive.Options{})
		r.count(c, 5*second)
		r.failRequests(errDown)
		r.count(c, second)
		repaired := time.Now().Add(20 * second)
		time.AfterFunc(time.Until(repaired), func() { r.store.SetHook(nil) })
		r.compact(c, 30*second)
		if early := time.Until(repaired); early > 0 {
			t.Errorf("Compact has dropped the log %v before the archiver could copy it", early)
		}
		r.count(c, 10*second)
		r.expect(r.Node(0), c, time.Now().Add(-2*second))
	})
}

func TestCompactAfterArchivingHasStopped(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, interrupt := range map[string]func(r *rig, stop func()){
		"Run has returned": func(_ *rig, stop func()) { stop() },
		"its node has crashed and restarted": func(r *rig, _ func()) {
			r.Crash(1)
			r.Restart(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(_ *testing.T, r *rig) {
				c := r.counter(r.Node(0), "orders")
				stop := r.archiveOn(1, r.store, archive.Options{})
				r.count(c, 5*second)
				interrupt(r, stop)
				r.count(c, second)
				r.compact(c, 15*second)

				stop()
				r.archiveOn(2, r.store, archive.Options{})
				r.count(c, 10*second)
				r.expect(r.Node(0), c, time.Now().Add(-2*second))
				r.expectNoWarnings()
			})
		})
	}
}
