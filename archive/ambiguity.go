package archive

import (
	"context"
	"maps"
	"time"
)

// watchEvery is how often a writer looks for other timelines. While it warns of them, it looks with every heartbeat.
const watchEvery = 10 * time.Minute

// latestWatch is a writer's state for the check that a restore of the latest moment still finds its timeline.
// Without that check, an operator would learn of an *AmbiguousError only in an emergency.
type latestWatch struct {
	result chan verdict // of the check that runs, or nil
	last   verdict
	due    time.Time
	// settled is when a predecessor that crashed before this writer began has missed its next idle round. Until then
	// restores are ambiguous for a while by design, so checks judge the archive as it will be at that time.
	settled instant
}

// verdict is the result of a check.
type verdict struct {
	rivals []string            // the timelines that could be meant
	others map[string]otherTip // the evidence: while it stays the same, so do the rivals
}

// otherTip is how far another timeline has been written.
type otherTip struct {
	seq     uint64
	overdue bool // its writer has missed a round
}

// watchLatest takes the result of a check, and starts the next in the background if that is due.
func (w *writer) watchLatest() {
	watch, now := &w.upkeep.watch, w.clock.at(time.Now())
	if watch.settled == 0 {
		watch.settled = now + span(heartbeat) + 2*w.slack()
	}
	select {
	case watch.last = <-watch.result:
		watch.result = nil
		pause := watchEvery
		switch {
		case len(watch.last.rivals) > 1:
			pause = heartbeat
		case len(watch.last.others) > 0 && now < watch.settled:
			pause = min(pause, (watch.settled - now).duration())
		}
		watch.due = time.Now().Add(pause)
	default:
	}
	if watch.result != nil || time.Now().Before(watch.due) {
		return
	}
	result, previous := make(chan verdict, 1), watch.last
	own, ownEnd := w.timeline.name, max(now, watch.settled)
	watch.result = result
	w.tasks.Go(func() {
		v, err := w.client.judgeLatest(w.ctx, own, ownEnd, previous)
		if err != nil { // the rounds report a store that is down, and a cluster need not be allowed to read other folders
			v = previous
		}
		result <- v
	})
}

// judgeLatest finds the timelines that "latest" could mean, once the writer's own timeline has a round at ownEnd.
func (c *client) judgeLatest(ctx context.Context, own string, ownEnd instant, previous verdict) (verdict, error) {
	folders, err := c.timelineNames(ctx, "")
	if err != nil || len(folders) < 2 {
		return verdict{}, err
	}
	all, err := c.timelines(ctx)
	if err != nil {
		return verdict{}, err
	}
	v := verdict{others: map[string]otherTip{}}
	for _, t := range all {
		if t.name == own {
			t.tip = tip{stamp: stamp{Began: ownEnd, Ended: ownEnd}}
			continue
		}
		if err := t.readTip(ctx); err != nil {
			return verdict{}, err
		}
		v.others[t.name] = otherTip{seq: t.tip.Seq, overdue: ownEnd > t.tip.live()}
	}
	if maps.Equal(v.others, previous.others) {
		return previous, nil
	}
	rivals, err := candidates(ctx, families(all), latest)
	v.rivals = names(rivals)
	return v, err
}
