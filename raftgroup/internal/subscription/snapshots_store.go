package subscription

import (
	"errors"
	"io"
	"sync/atomic"
)

// ErrNoState abandons a snapshot file because its producer may have no copy of the state. It is not a failure.
var ErrNoState = errors.New("the snapshot is empty")

// stateEvidence is what a subscriber's snapshots have shown. See package emptypoll.
type stateEvidence struct {
	provided  atomic.Bool   // its provider has succeeded
	keepsCopy atomic.Bool   // it has shown bytes or a size after changes, so an empty result is its true state
	emptyAt   atomic.Uint64 // the last request for which it returned nothing before that
}

// storeSnapshot stores what write writes, and has it announced. write is called at most once.
func (s snapshots) storeSnapshot(g Source, r *rendezvous, write func(io.Writer) error, paced bool) error {
	err := g.StoreSnapshot(r.state, r.maker, s.encrypting(r.state, func(file io.Writer) error {
		to := &watchedWriter{to: file}
		switch err := write(to); {
		case err != nil:
			return err
		case !to.written && !s.evidence.keepsCopy.Load():
			return ErrNoState
		case r.state.Commits > 0:
			s.evidence.keepsCopy.Store(true)
		}
		return nil
	}), paced)
	if !errors.Is(err, ErrNoState) {
		return err
	}
	if r.invitation != nil {
		r.invitation.Refuse(errEmptyResult)
		return nil
	}
	if r.state.Request.Session != r.maker { // a poll, for which the named session stores the file
		s.evidence.emptyAt.Store(r.state.Index)
		return nil
	}
	return g.StoreStateless(r.state, r.maker, s.lastSnapshot(g), s.encrypting(r.state, func(io.Writer) error { return nil }))
}

// LastSnapshot describes the snapshot that a replica holds, or its base if Index is 0.
type LastSnapshot struct {
	Index   uint64
	IsEmpty bool // it has none of the user's bytes. False if it cannot be read
}

func (s snapshots) lastSnapshot(g Source) LastSnapshot {
	at, err := g.OpenSnapshot()
	if err != nil {
		return LastSnapshot{}
	}
	if at.Reader == nil {
		base, _, err := s.findBase(g, at.State)
		return LastSnapshot{IsEmpty: err == nil && len(base) == 0}
	}
	defer s.closeReader(at.Reader)
	_, size, err := s.plaintext(at)
	return LastSnapshot{Index: at.Ref.Index, IsEmpty: err == nil && size == 0}
}

// watchedWriter notes whether any byte was written.
type watchedWriter struct {
	to      io.Writer
	written bool
}

// Write implements io.Writer.
func (w *watchedWriter) Write(p []byte) (int, error) {
	w.written = w.written || len(p) > 0
	return w.to.Write(p)
}

// EmptyAt returns the index of the last poll at which the subscriber had no state, or 0.
func (p Port) EmptyAt() uint64 { return p.s.evidence.emptyAt.Load() }

// CannotAnswer reports whether the subscriber looks like a writer that never produces a snapshot.
func (p Port) CannotAnswer() bool {
	neverProvides := p.s.obstacles.provider.Load() != nil && !p.s.evidence.provided.Load()
	return neverProvides || p.s.delivery.neverReads()
}

// neverReads reports whether a consumer began without state and has stalled before its first receive.
// A program that only writes may never read its commit channel.
func (dl *delivery) neverReads() bool {
	beganEmpty := dl.providerAsked.Load() && !dl.holdsState.Load()
	if dl.machine != nil || !beganEmpty {
		return false
	}
	due := dl.outstanding()
	hasStateToLoad := due != nil && !due.make
	return !hasStateToLoad && dl.obstacles.slow.Load() != nil && dl.receipt().Received == 0
}
