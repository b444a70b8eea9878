package archive

import (
	"cmp"
	"context"
	"slices"
)

// choose returns the only timeline that can be meant, or an *AmbiguousError. If none covers the time, it returns one
// for which the caller will find that out.
func choose(ctx context.Context, all []*timeline, at instant) (*timeline, error) {
	founded := slices.DeleteFunc(families(all), func(f *family) bool { return min(foundingOf(f.cluster), f.first()) > at })
	if len(founded) == 0 || len(all) == 1 {
		return all[0], nil
	}
	for _, f := range founded {
		for _, t := range f.timelines {
			if err := t.readTip(ctx); err != nil {
				return nil, err
			}
		}
	}
	rivals, err := candidates(ctx, founded, at)
	if err != nil {
		return nil, err
	}
	if len(rivals) > 1 {
		return nil, ambiguous(ctx, founded, rivals)
	}
	return rivals[0], nil
}

// candidates returns the timelines that could be meant by a time. It picks the cluster first, and then among its
// timelines. Their tips must have been read.
func candidates(ctx context.Context, all []*family, at instant) ([]*timeline, error) {
	var timelines []*timeline
	for _, f := range all {
		if err := f.readDescent(ctx); err != nil {
			return nil, err
		}
		timelines = append(timelines, f.timelines...)
	}
	f, err := chooseCluster(ctx, all, at)
	if f == nil {
		return timelines, err
	}
	return f.rivals(ctx, at)
}

// chooseCluster returns the cluster that succeeds all others, or nil.
func chooseCluster(ctx context.Context, all []*family, at instant) (*family, error) {
	var recorded, unrecorded []*family
	for _, f := range all {
		if f.descent != nil {
			recorded = append(recorded, f)
		} else {
			unrecorded = append(unrecorded, f)
		}
	}
	if len(unrecorded) > 0 {
		last := chooseByTime(unrecorded, at)
		if last == nil {
			return nil, nil
		}
		recorded = append(recorded, last)
	}
	for _, f := range recorded {
		switch succeeds, err := f.succeedsAll(ctx, recorded, at); {
		case err != nil:
			return nil, err
		case succeeds:
			return f, nil
		}
	}
	return nil, nil
}

// end returns the cluster's last round. The times of a sealed timeline say nothing about that, if another follows it.
func (f *family) end() tip {
	end := f.newest().tip
	for _, t := range f.timelines {
		if !t.tip.sealed && t.tip.Ended > end.Ended {
			end = t.tip
		}
	}
	return end
}

// chooseByTime is the rule of ed47a612, which recorded no descent. Of the clusters that have begun by a time, it takes
// the one that lasts longest, or returns nil if another was in use beside it.
func chooseByTime(all []*family, at instant) *family {
	best := slices.MinFunc(all, func(a, b *family) int { return cmp.Compare(a.first(), b.first()) })
	for _, f := range all {
		hasBegun := f.first() <= at
		lastsLongest := f.end().Ended >= best.end().Ended
		if hasBegun && lastsLongest {
			best = f
		}
	}
	isAfterAll := at != latest && at > best.end().live()
	if isAfterAll {
		return best
	}
	isRival := func(f *family) bool {
		overlaps := f.first() <= at && f.end().Ended >= best.first()
		inUse := f.end().live() >= min(at, best.end().Ended)
		if at == latest {
			wasInterrupted := overlaps && f.first() < best.first()
			return inUse || wasInterrupted
		}
		return overlaps && inUse
	}
	if slices.ContainsFunc(all, func(f *family) bool { return f != best && isRival(f) }) {
		return nil
	}
	return best
}

// rivals returns the cluster's timelines that could be meant by a time. There is at least one.
func (f *family) rivals(ctx context.Context, at instant) ([]*timeline, error) {
	if at == latest {
		return f.latestRivals(), nil
	}
	var begun []*timeline
	for _, t := range f.timelines {
		hadBegun, err := t.hadBegun(ctx, at)
		if err != nil {
			return nil, err
		}
		if hadBegun {
			begun = append(begun, t)
		}
	}
	switch len(begun) {
	case 0:
		return f.timelines[:1], nil
	case 1:
		return begun, nil
	}
	var rivals []*timeline
	for _, t := range begun {
		if at < t.first() { // retention has deleted that time, which does not make an earlier timeline the right one
			if len(rivals) > 0 {
				rivals = append(rivals, t)
			}
			continue
		}
		covers, err := t.mayCover(ctx, at)
		if err != nil {
			return nil, err
		}
		// A later timeline is a rival even without the time, if it follows a recovery or has yet to archive that time.
		isLater := len(rivals) > 0
		beforeNextRound := at > t.tip.Ended && at <= t.tip.live()
		recovered := isLater && incarnationOf(t.name).Recovery != incarnationOf(rivals[0].name).Recovery
		pending := isLater && !t.tip.sealed && beforeNextRound
		if covers || recovered || pending {
			rivals = append(rivals, t)
		}
	}
	if len(rivals) == 0 {
		return begun[len(begun)-1:], nil
	}
	return rivals, nil
}

// latestRivals returns the last timeline, after the unsealed ones that were written once it had begun.
func (f *family) latestRivals() []*timeline {
	recovery := incarnationOf(f.newest().name).Recovery
	isCurrent := func(t *timeline) bool { return incarnationOf(t.name).Recovery == recovery }
	recovered := f.timelines[slices.IndexFunc(f.timelines, isCurrent)].first()
	return slices.DeleteFunc(slices.Clone(f.timelines), func(t *timeline) bool {
		// Only a seal begins a higher number, so an unsealed timeline of the same recovery was written after its seal.
		wroteLater := isCurrent(t) || t.tip.Ended >= recovered
		wentOn := !t.tip.sealed && wroteLater
		return t != f.newest() && !wentOn
	})
}

// hadBegun reports whether the timeline had begun by a time, even if that time has expired since.
func (t *timeline) hadBegun(ctx context.Context, at instant) (bool, error) {
	if t.first() <= at {
		return true, nil
	}
	s, err := t.newestCheckpoint(ctx)
	knowsStart := s != nil && s.Start != 0
	return knowsStart && s.Start <= at, err
}

// mayCover reports whether the timeline covers a time that is not before its first, or corruption hides the answer.
func (t *timeline) mayCover(ctx context.Context, at instant) (bool, error) {
	if at > t.tip.live() {
		return false, nil
	}
	s, quiet, err := t.stateAt(ctx, at)
	if err != nil {
		return true, unlessDamage(err)
	}
	return at <= max(s.Began, quiet)+s.Slack, nil
}

// ambiguous describes the selected timelines.
func ambiguous(ctx context.Context, all []*family, selected []*timeline) *AmbiguousError {
	e := new(AmbiguousError)
	for _, f := range all {
		for _, t := range f.timelines {
			if !slices.Contains(selected, t) {
				continue
			}
			c := Candidate{Timeline: t.name, Range: Range{t.first().time(), t.tip.Ended.time()}, Origin: f.origin(t)}
			if s := t.lastState(ctx); s != nil {
				c.Structures = len(s.Structures)
			}
			e.Timelines = append(e.Timelines, t.name)
			e.Candidates = append(e.Candidates, c)
		}
	}
	return e
}
