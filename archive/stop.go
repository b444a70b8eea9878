package archive

import (
	"context"
	"errors"
	"time"

	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

const (
	// farewell bounds the last rounds, after the context has ended. The resignation may take resignGrace longer.
	farewell, resignGrace = 2 * time.Second, 250 * time.Millisecond
	// lastBaseWait is how long after the start of its upload a stop waits for a missing base.
	lastBaseWait = 1250 * time.Millisecond
	// firstRoundGrace is how long storing a writer's first round may still take after the context has ended.
	firstRoundGrace = time.Second
)

// withFirstRoundGrace returns a context that outlasts ctx. A new timeline cannot be read without its first round
// and checkpoint. Later rounds get no grace, because the last one must be collected while there is still a quorum.
func (w *writer) withFirstRoundGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	storing, cancel := w.node.Within(w.ctx)
	w.tasks.Go(func() {
		defer cancel()
		select {
		case <-ctx.Done():
			_ = pace.Sleep(storing, firstRoundGrace)
		case <-storing.Done():
		}
	})
	return storing, cancel
}

// stop archives the last changes and resigns.
func (w *writer) stop() {
	began := time.Now()
	if err := w.writeLastRounds(); err != nil {
		w.node.Archiving().Log.Info("the archive's last round was not written", "error", err)
	}
	ctx, cancel := context.WithTimeout(w.node.Context(), max(farewell-time.Since(began), resignGrace))
	defer cancel()
	w.candidate.Resign(ctx, "", archiving.CauseStore)
}

// writeLastRounds writes a round before it waits for bases, so that a slow one costs the other structures nothing.
func (w *writer) writeLastRounds() error {
	ctx, cancel := context.WithTimeout(w.node.Context(), farewell)
	defer cancel()
	lastRound := func() error {
		clear(w.stores) // they may include a round that was cut short
		return w.round(ctx, true)
	}
	canceled := w.attempted
	err := lastRound()
	if errors.Is(err, errTaken) && canceled.Seq > w.state.Seq {
		if err := w.applyCanceled(ctx, canceled); err != nil {
			return err
		}
		err = lastRound()
	}
	if err == nil && w.awaitMissingBases(ctx) {
		err = lastRound()
	}
	return err
}

// applyCanceled applies a round that the store has created although its request was canceled.
func (w *writer) applyCanceled(ctx context.Context, canceled stamp) error {
	r, err := w.timeline.round(ctx, canceled.Seq)
	if err != nil {
		return err
	}
	if r.stamp != canceled || r.Previous != w.state.Sum || r.Sealed {
		return errTaken
	}
	w.state.apply(r)
	w.through, w.commits, w.wroteAt = r.Began, 0, time.Now()
	for _, s := range r.Changes {
		t := w.tracks[s.ID]
		hasUpload := t != nil && t.upload != nil
		adopted := hasUpload && s.Base != nil && s.Base.Name == t.upload.name
		if adopted {
			t.upload, t.broken = nil, false
		}
	}
	return nil
}

// awaitMissingBases reports whether bases were missing, and all have arrived. With one still missing, another round
// would move the latest moment to a time that the archive does not cover.
func (w *writer) awaitMissingBases(ctx context.Context) (arrived bool) {
	for key, t := range w.tracks {
		if t.continues(w.state.Structures[key]) {
			continue
		}
		if t.upload == nil || t.err != nil {
			return false
		}
		t.upload.await(ctx, t.upload.began.Add(lastBaseWait))
		if !t.upload.isDone() || t.upload.failed() {
			return false
		}
		arrived = true
	}
	return arrived
}
