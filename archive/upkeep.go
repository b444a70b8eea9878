package archive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// A checkpoint follows checkpointRounds rounds, checkpointBytes of entries in rounds, or checkpointEvery with changes.
	checkpointRounds = 600
	checkpointBytes  = 16 << 20
	checkpointEvery  = 10 * time.Minute
	// packSize is the size of a checkpoint's data objects.
	packSize = 1 << 20

	parallelDeletes = 4
	// A failed sweep is repeated after sweepRetry. An audit looks for missing objects every auditEvery.
	sweepRetry, auditEvery = time.Minute, time.Hour
)

// upkeep is a writer's state for checkpoints, retention and audits.
type upkeep struct {
	changed   bool // since the last checkpoint
	restarted bool // the state does not follow from the last checkpoint

	chore   chan outcome // of the sweep or audit that runs beside the rounds, or nil
	swept   mark
	retry   time.Time
	audited time.Time
	err     error // of the last chore

	damage   error
	damageAt time.Time
}

// outcome is the result of a chore.
type outcome struct {
	swept   mark            // the checkpoint before which everything is deleted, or zero
	missing map[string]bool // the data objects that an audit has not found
	err     error
}

// noteDamage has the nodes report damage for a while. err may be nil.
func (u *upkeep) noteDamage(err error) {
	if d := damageOf(err); d != nil {
		u.damage, u.damageAt = fmt.Errorf("archive object %q: %w; new bases replace it, but earlier moments may be lost", d.Object, d.Err), time.Now()
	}
}

func (u *upkeep) failure() error {
	if time.Since(u.damageAt) < auditEvery {
		return errors.Join(u.err, u.damage)
	}
	return u.err
}

// maintain writes a checkpoint and starts a chore, if they are due.
func (w *writer) maintain(ctx context.Context) error {
	u, t := &w.upkeep, w.timeline
	if w.isCheckpointDue() {
		if err := w.checkpoint(ctx); err != nil {
			return err
		}
	}
	select {
	case o := <-u.chore:
		w.finishChore(o)
	default:
	}
	if u.audited.IsZero() {
		u.audited = time.Now()
	}
	if u.chore != nil || time.Now().Before(u.retry) {
		return nil
	}
	reader := &timeline{client: t.client, name: t.name}
	var chore func() outcome
	if expired := t.marks[:t.after(w.clock.steady()-span(w.Keep))]; len(expired) > 0 && expired[len(expired)-1] != u.swept {
		keep, live := expired[len(expired)-1], w.state.objects()
		chore = func() outcome { return outcome{swept: keep, err: reader.sweep(w.ctx, keep, live)} }
	} else if time.Since(u.audited) >= auditEvery {
		live := w.state.objects()
		chore = func() outcome { return outcome{missing: live, err: reader.audit(w.ctx, live)} }
	} else {
		return nil
	}
	done := make(chan outcome, 1)
	u.chore = done
	w.tasks.Go(func() { done <- chore() })
	return nil
}

func (w *writer) isCheckpointDue() bool {
	if w.upkeep.restarted {
		return true
	}
	s, last := w.state, w.timeline.marks[len(w.timeline.marks)-1]
	changed := w.upkeep.changed || s.inline > 0
	return s.Seq-last.seq >= checkpointRounds || s.inline >= checkpointBytes ||
		s.Seq > last.seq && changed && s.Ended-last.time >= span(min(checkpointEvery, w.Keep/4))
}

// checkpoint moves the entries that only rounds hold to data objects, ordered by structure, and stores the state.
func (w *writer) checkpoint(ctx context.Context) error {
	s, t := w.state, w.timeline
	packs := t.newPacker(ctx, s.Seq, packSize)
	for _, one := range s.sorted() {
		var log []extent
		for _, e := range one.Log {
			if last := len(log) - 1; last >= 0 && e.Object == "" && log[last].Object == "" {
				log[last].Last, log[last].Size, log[last].entries = e.Last, log[last].Size+e.Size, append(log[last].entries, e.entries...)
			} else {
				e.entries = slices.Clip(e.entries)
				log = append(log, e)
			}
		}
		for i, e := range log {
			if e.Object == "" {
				log[i] = packs.add(e)
			}
		}
		one.Log = log
	}
	if err := packs.finish(); err != nil {
		return err
	}
	for _, track := range w.tracks {
		if track.upload != nil {
			s.Uploads = append(s.Uploads, track.upload.name)
		}
	}
	if len(t.marks) > 0 {
		s.Gaps = slices.DeleteFunc(s.Gaps, func(g gap) bool { return g.To <= t.first() })
	}
	m := mark{s.Seq, s.Ended}
	content, err := encode(s, nil)
	if err == nil {
		_, err = t.put(ctx, t.name+checkpoints+m.name(), content)
	}
	t.marks, s.inline, w.upkeep.changed, w.upkeep.restarted = append(t.marks, m), 0, false, false
	return err
}

func (w *writer) finishChore(o outcome) {
	u := &w.upkeep
	u.chore, u.err = nil, o.err
	switch {
	case o.err != nil:
		u.retry = time.Now().Add(sweepRetry)
	case o.missing == nil:
		u.swept = o.swept
		w.timeline.marks = slices.DeleteFunc(w.timeline.marks, func(m mark) bool { return m.seq < o.swept.seq })
	default:
		u.audited = time.Now()
		for _, s := range w.state.Structures {
			for name := range s.objects() {
				if t := w.tracks[s.ID]; t != nil && o.missing[name] {
					t.broken = true
					u.noteDamage(missing(w.timeline.name + data + name))
				}
			}
		}
	}
}

// sweep deletes what only the moments before a checkpoint need. The checkpoint's own round stays, so the
// highest number is never free.
//
// A data object whose name has a later number is newer. One with an earlier number is needed only if the checkpoint
// refers to it or lists it as an upload. live protects the present state in case two writers have overlapped.
func (t *timeline) sweep(ctx context.Context, keep mark, live map[string]bool) error {
	deletes, ctx := errgroup.WithContext(ctx)
	deletes.SetLimit(parallelDeletes)
	remove := func(folder string, below uint64, needed func(name string) bool) error {
		return t.walk(ctx, t.name+folder, 0, func(seq uint64, name string) bool {
			if seq < below && !needed(name) {
				deletes.Go(func() error { return t.delete(ctx, t.name+folder+name) })
			}
			return seq < below && ctx.Err() == nil
		})
	}
	none := func(string) bool { return false }
	s, err := t.checkpoint(ctx, keep)
	if err == nil {
		maps.Copy(live, s.objects())
		err = remove(checkpoints, keep.seq, none)
	}
	if err == nil {
		err = remove(rounds, keep.seq, none)
	}
	if err == nil {
		err = remove(data, keep.seq+1, func(name string) bool { return live[name] || s.isUploading(name) })
	}
	if failed := deletes.Wait(); failed != nil {
		return failed
	}
	if d := damageOf(err); d != nil {
		return fmt.Errorf("retention cannot read %q: %w", d.Object, d.Err)
	}
	return err
}

// audit removes from names those that exist.
func (t *timeline) audit(ctx context.Context, names map[string]bool) error {
	return t.walk(ctx, t.name+data, 0, func(_ uint64, name string) bool {
		delete(names, name)
		return len(names) > 0
	})
}
