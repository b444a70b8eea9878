package archive

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
)

const (
	// A checkpoint follows checkpointRounds rounds, checkpointBytes of entries in rounds, or checkpointEvery with changes.
	checkpointRounds = 600
	checkpointBytes  = 16 << 20
	checkpointEvery  = 10 * time.Minute
	// packSize is the size of a checkpoint's data objects.
	packSize = 1 << 20

	// A failed sweep is repeated after sweepRetry. An audit looks for missing objects every auditEvery.
	sweepRetry, auditEvery = time.Minute, time.Hour
)

// upkeep is a writer's state for checkpoints, retention and audits.
type upkeep struct {
	changed   bool // since the last checkpoint
	restarted bool // the state does not follow from the last checkpoint
	urgent    bool // the state has a fact that no round records, so a round and a checkpoint are due
	resealed  bool

	vote      keepVote
	confirmed time.Time // when the store was last found to be the same
	probing   probing
	watch     latestWatch

	chore    chan outcome // of the sweep or audit that runs beside the rounds, or nil
	sweeping uint64       // the rounds before this one may be deleted
	swept    mark
	retry    time.Time
	audited  time.Time
	auditDue bool  // a probe has missed an object
	err      error // of the last chore
}

// outcome is the result of a chore.
type outcome struct {
	swept   mark            // the checkpoint before which everything is deleted, or zero
	missing map[string]bool // the data objects that an audit has not found
	err     error
}

// reportDamage has the nodes warn of an object that the writer does without from now on.
func (w *writer) reportDamage(d *DamageError) {
	text := failureText(fmt.Errorf("archive object %q: %w; the archive goes on without it, but earlier moments may be lost", d.Object, d.Err))
	w.node.Archiving().Notify(archiving.CauseLoss, text)
}

// maintain writes a checkpoint, and starts the background checks and a chore, if they are due. wrote says whether
// this poll has written a round.
func (w *writer) maintain(ctx context.Context, wrote bool) error {
	u, t := &w.upkeep, w.timeline
	if w.isCheckpointDue() {
		if err := w.checkpoint(ctx); err != nil {
			return err
		}
	}
	if !u.resealed {
		if err := w.resealFirst(ctx); err != nil {
			return err
		}
		u.resealed = true
	}
	if err := w.finishProbe(ctx); err != nil {
		return err
	}
	if wrote {
		w.startProbe()
	}
	w.watchLatest()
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
	if expired := t.marks[:t.expired(w.state)]; len(expired) > 0 && expired[len(expired)-1] != u.swept {
		keep, live := expired[len(expired)-1], w.state.objects()
		u.sweeping = max(u.sweeping, keep.seq)
		chore = func() outcome { return outcome{swept: keep, err: reader.sweep(w.ctx, keep, live)} }
	} else if u.auditDue || time.Since(u.audited) >= auditEvery {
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
	if s.Seq == last.seq {
		return false
	}
	age := s.Ended - last.time
	large := s.Seq-last.seq >= checkpointRounds || s.inline >= checkpointBytes
	changed := w.upkeep.changed || s.inline > 0
	// Retention counts no longer interval than a quarter of Keep, so an idle cluster needs checkpoints too.
	old := age >= w.upkeep.vote.wanted/4 || (changed && age >= span(checkpointEvery))
	return w.upkeep.urgent || large || old
}

// checkpoint moves the entries that only rounds hold to data objects, ordered by structure, and stores the state.
func (w *writer) checkpoint(ctx context.Context) error {
	s, t := w.state, w.timeline
	if len(t.marks) > 0 {
		if err := w.confirmStore(ctx); err != nil {
			return err
		}
	}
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
	if len(t.marks) == 0 {
		s.Start = m.time
	} else if s.Start == 0 {
		s.Start = t.first()
	}
	content, err := encode(s, nil)
	if err == nil {
		_, err = t.put(ctx, t.name+checkpoints+m.name(), content)
	}
	t.marks, s.inline, w.upkeep.changed, w.upkeep.restarted = append(t.marks, m), 0, false, false
	w.upkeep.urgent = false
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
		u.auditDue = false
		var lost string
		for _, s := range w.state.Structures {
			for name := range s.objects() {
				if t := w.tracks[s.ID]; t != nil && o.missing[name] {
					t.broken = true
					lost = max(lost, name)
				}
			}
		}
		if lost != "" {
			w.reportDamage(missing(w.timeline.name + data + lost))
		}
	}
}
