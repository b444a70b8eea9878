package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
)

// sealEvery is the shortest time between two timelines that steps of the clock begin. Each costs a full copy.
const sealEvery = 10 * time.Minute

// errSealed means that the writer has ended its timeline. The next writer begins another.
var errSealed = errors.New("the timeline is sealed")

// clock is the cluster's clock: the median of the nodes' times of day. Between polls it follows the monotonic clock.
type clock struct {
	anchor time.Time // of the monotonic clock; zero before the first reading
	then   time.Time // the cluster's time at the anchor
	jumped bool      // it has stepped forward since the last round
}

func (c *clock) isSet() bool { return !c.anchor.IsZero() }

func (c *clock) at(t time.Time) instant { return instantOf(c.then.Add(t.Sub(c.anchor))) }

// set takes a poll's readings, and returns by how much the clock has stepped. Of two middle readings it takes the one
// nearer to its present time, or to the hint if it has none.
//
// Silent nodes count as agreeing with the present time. Otherwise the loss of one node with a right clock would let
// one with a wrong clock decide. They cannot outvote all that have answered.
func (c *clock) set(v archiving.Survey, hint time.Time) (step time.Duration) {
	readings, wasSet := v.Clocks, c.isSet()
	if wasSet {
		hint = c.then.Add(v.Began.Sub(c.anchor))
		readings = slices.Concat(readings, slices.Repeat([]time.Time{hint}, min(v.SilentVoters, len(readings)-1)))
		slices.SortFunc(readings, time.Time.Compare)
	}
	middle := readings[(len(readings)-1)/2 : len(readings)/2+1]
	c.anchor = v.Began
	c.then = slices.MinFunc(middle, func(a, b time.Time) int { return cmp.Compare(a.Sub(hint).Abs(), b.Sub(hint).Abs()) })
	if !wasSet {
		return 0
	}
	return c.then.Sub(hint)
}

// slack is how much older than its time a restore may be.
func (a *archiver) slack() instant { return span(3 * max(a.Interval, time.Second)) }

// inheritClock continues from the last archiver's clock, so that a step during a takeover is noticed too.
func (a *archiver) inheritClock() {
	if reading, at := a.candidate.HeardClock(); at.After(a.clock.anchor) {
		a.clock = clock{anchor: at, then: reading}
	}
}

// readClock sets the clock from a poll, and reports a step.
func (w *writer) readClock(v archiving.Survey) {
	service := w.node.Archiving()
	hint := w.state.Ended.time()
	if hint.IsZero() {
		hint = service.Wall()
	}
	step := w.clock.set(v, hint)
	if span(step.Abs()) <= w.slack() {
		return
	}
	direction := "back"
	if step > 0 {
		direction = "forward"
		w.clock.jumped = true
	}
	service.Notify(archiving.CauseStep, fmt.Sprintf("the cluster's clock has stepped %s by %s, to %s",
		direction, step.Abs().Round(time.Second), w.clock.then.UTC().Format(time.RFC3339)))
}

// clockBehind returns by how much the clock is behind the times that the timeline has used.
func (w *writer) clockBehind() instant {
	return max(w.state.Ended, w.through) - w.clock.at(time.Now())
}

// stepBack ends a timeline whose times the clock would use again. It returns nil while that must wait.
func (w *writer) stepBack(ctx context.Context) error {
	service, behind := w.node.Archiving(), w.clockBehind().duration().Round(time.Second)
	if service.Noticed(archiving.CauseSeal, sealEvery) {
		w.paused = fmt.Errorf("the cluster's clock has stepped back twice within %s, and is %s behind the archive; archiving waits", sealEvery, behind)
		return nil
	}
	if err := w.confirmStore(ctx); err != nil {
		return err
	}
	if err := w.timeline.seal(ctx, w.state.stamp, w.through); err != nil {
		return err
	}
	service.Notify(archiving.CauseSeal, fmt.Sprintf("the cluster's clock was %s behind timeline %s, so a new timeline continues it", behind, w.timeline.name))
	return errSealed
}

// seal stores an empty round after the last one, which ends the timeline and fences its other writers. Nothing had
// changed up to through.
//
// The seal names no previous round. A release that does not know seals therefore reports corruption, where it
// would otherwise take this timeline's end for the cluster's latest moment.
func (t *timeline) seal(ctx context.Context, last stamp, through instant) error {
	r := &round{stamp: last, Quiet: through, Final: true, Sealed: true}
	r.Seq++
	r.Began = max(last.Began, through, never+1)
	r.Ended = max(last.Ended, r.Began) + 1
	content, err := encode(r, nil)
	if err == nil {
		_, err = t.put(ctx, t.name+rounds+number(r.Seq), content)
	}
	return err
}

// resealFirst seals the catalog's first timeline again, if release 0.5, which knows no seals, has continued it in
// a stored archive. Until then, the latest moment is ambiguous.
func (w *writer) resealFirst(ctx context.Context) error {
	name := timelineName(w.node.Self().Cluster, w.listing.group.Incarnation)
	if name == w.timeline.name {
		return nil
	}
	t, err := w.client.timeline(ctx, name)
	if err != nil || len(t.marks) == 0 {
		return err
	}
	if err := t.readTip(ctx); err != nil || t.tip.sealed {
		return err
	}
	return t.seal(ctx, t.tip.stamp, 0)
}
