package archive_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

const day = 24 * time.Hour

func (r *rig) stepClocks(by time.Duration) {
	for i := range r.Len() {
		r.StepClock(i, by)
	}
}

func (r *rig) timelines() []archive.Timeline {
	r.t.Helper()
	all, err := archive.Describe(r.t.Context(), r.store)
	r.must(err)
	return all
}

// expectWarning checks that every running node names a cause.
func (r *rig) expectWarning(text string) {
	r.t.Helper()
	for _, p := range r.Running() {
		if got := r.warning(p.Index, copycat.ConditionArchiveFailed); !strings.Contains(got, text) {
			r.t.Errorf("node %d warns %q, want %q", p.Index, got, text)
		}
	}
}

// expectLatest checks that the latest moment has all writes of a counter.
func (r *rig) expectLatest(c *counter) {
	r.t.Helper()
	time.Sleep(3 * second)
	if got := r.verify(time.Time{}).Structures; len(got) == 0 || got[0].Commits < uint64(len(c.acked)) {
		r.t.Errorf("the latest moment has %+v, want %d commits", got, len(c.acked))
	}
}

func TestClockIsCorrected(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.archive(archive.Options{})
		r.count(c, 8*second)
		early := time.Now().Add(-second)
		r.stepClocks(8 * time.Hour)
		r.count(c, 5*second)
		r.stepClocks(-8 * time.Hour)
		r.count(c, 10*second)

		r.expectLatest(c)
		r.expect(r.Node(0), c, early)
		r.expect(r.Node(0), c, time.Now().Add(-5*second))
		r.expectWarning("stepped back by 8h0m0s")
		if all := r.timelines(); len(all) != 2 || all[0].Damage != nil || !strings.Contains(all[1].Origin, "stepped back") {
			t.Errorf("%+v", all)
		}
	})
}

// The clock shows each time of two minutes twice. That includes those that the new timeline has not archived yet.
func TestRepeatedTimeIsAmbiguous(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		const step = 2 * time.Minute
		c := r.counter(r.Node(0), "orders")
		r.archive(archive.Options{})
		r.count(c, 3*second)
		time.Sleep(3 * time.Minute)
		r.stepClocks(-step)
		r.count(c, 10*second)
		time.Sleep(20 * second)
		for _, ago := range []time.Duration{22 * second, second} {
			_, err := archive.Open(t.Context(), r.store, archive.Point{Time: time.Now().Add(-step - ago)})
			if e := as[*archive.AmbiguousError](t, err); len(e.Candidates) != 2 || e.Candidates[1].Structures != 1 {
				t.Errorf("%v ago: %v", ago, err)
			}
		}
		r.expectLatest(c)
	})
}

func TestSecondStepBackWaits(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.archive(archive.Options{})
		for range 2 {
			r.count(c, 10*second)
			r.stepClocks(-day)
		}
		r.count(c, 40*second)
		r.expectWarning("archiving waits")
		if len(r.timelines()) != 2 || r.warning(0, copycat.ConditionArchiveLagging) == "" {
			t.Errorf("%d timelines, and the conditions %v", len(r.timelines()), r.Node(0).Status().Conditions)
		}
		time.Sleep(10 * time.Minute)
		r.expectLatest(c)
		time.Sleep(61 * time.Minute)
		r.expectNoWarnings()
	})
}

// A step forward is a gap even in an idle cluster. However many there are, they expire nothing.
func TestStepsForwardBecomeGaps(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.archive(archive.Options{})
		r.count(c, 5*second)
		early := time.Now()
		for range 8 {
			time.Sleep(5 * second)
			r.stepClocks(30 * day)
		}
		time.Sleep(10 * second)
		_, err := archive.Open(t.Context(), r.store, archive.Point{Time: early.Add(day)})
		if e := as[*archive.NotCoveredError](t, err); e.After.Before(early.Add(30 * day)) {
			t.Error(err)
		}
		r.expect(r.Node(0), c, early)
		r.expectWarning("stepped forward")
	})
}

func TestBootAheadDeletesNothing(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		r.archive(archive.Options{Keep: 4 * time.Minute})
		r.count(c, 5*second)
		early := time.Now()
		time.Sleep(150 * second)
		r.Stop(0)
		r.stepClocks(30 * day)
		r.Restart(0)
		time.Sleep(80 * second)
		r.expect(r.Node(0), c, early)

		r.Stop(0)
		r.stepClocks(-30 * day)
		r.Restart(0)
		time.Sleep(10 * second)
		if last := r.metric(0, "copycat_backup_last_success_timestamp_seconds"); int64(last) > time.Now().Unix() {
			t.Errorf("the last backup is at %v", time.Unix(int64(last), 0))
		}
	})
}

// Of the two nodes that remain, one has a wrong clock.
func TestSilentNodeAgreesWithTheClock(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for _, by := range []time.Duration{day, -day} {
		simulate(t, 3, func(t *testing.T, r *rig) {
			r.archive(archive.Options{})
			time.Sleep(5 * second)
			first := r.archiver()
			cc := r.Node((first + 1) % 3)
			c := r.counter(cc, "orders")
			r.StepClock((first+1)%3, by)
			r.count(c, 3*second)
			r.Crash(first)
			r.count(c, 20*second)
			r.expect(cc, c, time.Now())
			r.expectNoWarnings()
		})
	}
}

// A round that took long answers only for the slack after its beginning.
func TestSlowRoundNamesItsBeginning(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		c := r.counter(r.Node(0), "orders")
		stop := r.archive(archive.Options{})
		r.count(c, 3*second)
		stop()
		before := r.verify(time.Time{}).Began
		archive.DelayLastRound(r.store.Objects(), r.store.Put, time.Minute)
		in, err := archive.Open(context.Background(), r.store, archive.Point{})
		r.must(err)
		r.must(in.Close())
		if late := in.Time.Sub(before); late <= 0 || late > 3*second {
			t.Errorf("the latest moment is %v after the round's beginning", late)
		}
	})
}
