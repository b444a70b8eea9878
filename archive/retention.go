package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
)

const (
	parallelDeletes = 4
	// The window shrinks after lowerAfter in which no node has wanted it, and none has been silent for longer than excusedSilence.
	lowerAfter, excusedSilence = time.Hour, time.Minute
)

// keepVote follows the Keep that the nodes want.
type keepVote struct {
	wanted   instant   // the longest in the last poll
	since    time.Time // from then on, all nodes have wanted less than the archive keeps
	longest  instant   // since then
	complete time.Time // of the last poll that all nodes have answered
}

// count adds a poll, and returns the Keep that is to follow the present one.
func (k *keepVote) count(v archiving.Survey, present instant) instant {
	k.wanted = max(span(v.Keep), 1)
	interrupted := v.Silent > 0 && v.Began.Sub(k.complete) > excusedSilence
	if k.wanted >= present || interrupted || k.since.IsZero() {
		k.since = v.Began
		k.longest = 0
	}
	k.longest = max(k.longest, k.wanted)
	if v.Silent > 0 {
		return max(present, k.wanted)
	}
	k.complete = v.Began
	if v.Began.Sub(k.since) < lowerAfter {
		return max(present, k.wanted)
	}
	k.since = time.Time{}
	return k.longest
}

// followKeep lets the longest Keep of all nodes win, and has a checkpoint record each change.
func (w *writer) followKeep(v archiving.Survey) {
	if keep := w.upkeep.vote.count(v, w.state.Keep); keep != w.state.Keep {
		w.state.Keep = keep
		w.upkeep.urgent = true
	}
}

// expired counts the checkpoints whose age exceeds Keep, as of a state that is the timeline's latest.
//
// The age trusts no single interval between two checkpoints, because a clock may have stepped in it while no writer
// looked. Each counts for at most a quarter of Keep, and the longest does not count. Nor do the steps that a writer has seen.
func (t *timeline) expired(s *state) int {
	if s.Keep <= 0 {
		return 0
	}
	steps := slices.DeleteFunc(slices.Clone(s.Gaps), func(g gap) bool { return !g.Step })
	var sum, longest instant
	until := s.Ended
	for i, m := range slices.Backward(t.marks) {
		interval := until - m.time
		for _, step := range steps {
			interval -= max(min(step.To, until)-max(step.From, m.time), 0)
		}
		interval = min(max(interval, 0), max(s.Keep/4, 1))
		sum += interval
		longest = max(longest, interval)
		if sum-longest >= s.Keep {
			return i + 1
		}
		until = m.time
	}
	return 0
}

// sweep deletes what only the moments before a checkpoint need. The checkpoint's own round stays, so the
// highest number is never free.
//
// The checkpoints go first, and in order. So every moment after a checkpoint that still exists is whole, and a
// reader or a writer that misses an object can tell retention from a loss.
//
// A data object whose name has a later number is newer. One with an earlier number is needed only if the checkpoint
// refers to it or lists it as an upload. live protects the present state in case two writers have overlapped.
func (t *timeline) sweep(ctx context.Context, keep mark, live map[string]bool) error {
	s, err := t.checkpoint(ctx, keep)
	if d := damageOf(err); d != nil {
		return fmt.Errorf("retention cannot read %q: %w", d.Object, d.Err)
	}
	if err != nil {
		return err
	}
	maps.Copy(live, s.objects())
	var failed error
	err = t.walk(ctx, t.name+checkpoints, 0, func(seq uint64, name string) bool {
		if seq < keep.seq {
			failed = t.delete(ctx, t.name+checkpoints+name)
		}
		return seq < keep.seq && failed == nil
	})
	if err := errors.Join(err, failed); err != nil {
		return err
	}
	if err := t.deleteBelow(ctx, rounds, keep.seq, func(string) bool { return false }); err != nil {
		return err
	}
	return t.deleteBelow(ctx, data, keep.seq+1, func(name string) bool { return live[name] || s.isUploading(name) })
}

// deleteBelow deletes the objects of a folder whose numbers are below one, unless they are needed.
func (t *timeline) deleteBelow(ctx context.Context, folder string, below uint64, needed func(name string) bool) error {
	deletes, ctx := errgroup.WithContext(ctx)
	deletes.SetLimit(parallelDeletes)
	err := t.walk(ctx, t.name+folder, 0, func(seq uint64, name string) bool {
		if seq < below && !needed(name) {
			deletes.Go(func() error { return t.delete(ctx, t.name+folder+name) })
		}
		return seq < below && ctx.Err() == nil
	})
	if failed := deletes.Wait(); failed != nil {
		return failed
	}
	return err
}

// afterSweep lists the checkpoints again. It returns the timeline as it is now if retention has deleted the oldest
// one meanwhile, and otherwise nil.
func (t *timeline) afterSweep(ctx context.Context) *timeline {
	now, err := t.timeline(ctx, t.name)
	if err != nil || t.oldestListed == 0 || now.oldestListed <= t.oldestListed {
		return nil
	}
	return now
}
