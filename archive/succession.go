package archive

import (
	"context"
	"maps"
	"slices"
)

// succeedsAll reports whether the cluster has replaced each of the others.
func (f *family) succeedsAll(ctx context.Context, all []*family, at instant) (bool, error) {
	for _, old := range all {
		if old == f {
			continue
		}
		if succeeds, err := f.succeeds(ctx, old, at); !succeeds {
			return false, err
		}
	}
	return true, nil
}

// succeeds reports whether the cluster has replaced another by a time. It must descend from the old cluster and outlast
// it, and the old cluster's data must not have changed since the restore. Otherwise it is a drill or a copy.
// The old cluster may have run on for a while: idle rounds and the final round are no changes.
func (f *family) succeeds(ctx context.Context, old *family, at instant) (bool, error) {
	line := append([]string{f.cluster}, f.descent.ancestors()...)
	generation := slices.Index(line, old.cluster)
	if generation < 1 {
		return false, nil
	}
	end, restored := old.end(), foundingOf(line[generation-1])
	outlasts := end.Ended <= restored || f.end().Ended > end.Ended
	// An idle cluster writes once a minute. Until its next round is overdue, it may still run beside its copy.
	hasStopped := end.final || f.end().Ended > end.live()
	onlyOldCovers := at < f.first() && at <= end.Ended
	if !outlasts || !hasStopped || onlyOldCovers {
		return false, nil
	}
	for _, t := range old.timelines {
		since := latest
		// The times of a sealed timeline are those of a clock that has stepped back since.
		if !t.tip.sealed || t == old.newest() {
			since = restored
		}
		seen, err := f.descent.seenUntil(ctx, old, t)
		if err != nil {
			return false, err
		}
		if unchanged, err := t.isUnchangedSince(ctx, min(since, seen)); !unchanged {
			return false, err
		}
	}
	return true, nil
}

// seenUntil returns how far a timeline of an ancestor had been written when the descendant first looked. That time is by
// the ancestor's own clock, so it holds even if the two clusters' clocks differ. It is never if the timeline began later
// or its round is gone, and latest if the descendant has missed nothing or could not look.
func (d *descent) seenUntil(ctx context.Context, ancestor *family, t *timeline) (instant, error) {
	hasLooked := slices.ContainsFunc(ancestor.timelines, func(t *timeline) bool { return d.Seen[t.name] != 0 })
	last := d.Seen[t.name]
	switch {
	case !hasLooked || t.tip.Seq <= last:
		return latest, nil
	case last == 0:
		return never, nil
	}
	r, err := t.round(ctx, last)
	if err != nil {
		return never, unlessDamage(err)
	}
	return r.Ended, nil
}

// isUnchangedSince reports whether the timeline proves that no structure was created, written or deleted after a time.
// Elections and membership changes add log entries, but no commits. The tip must have been read.
func (t *timeline) isUnchangedSince(ctx context.Context, at instant) (bool, error) {
	if t.tip.Ended <= at {
		return true, nil
	}
	if at < t.first() {
		return false, nil
	}
	before, _, err := t.stateAt(ctx, at)
	if err != nil {
		return false, unlessDamage(err)
	}
	after, _, err := t.stateAt(ctx, latest)
	if err != nil {
		return false, unlessDamage(err)
	}
	return maps.EqualFunc(before.Structures, after.Structures, func(a, b *structure) bool {
		return a.Birth == b.Birth && a.Head.Commits == b.Head.Commits
	}), nil
}
