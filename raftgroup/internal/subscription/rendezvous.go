package subscription

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

// rendezvous is an outstanding nil: the consumer is to call Consume, and
// nothing follows until it has.
type rendezvous struct {
	make bool
	// load: the newest snapshot by the time of the call, or else bytes. No file is open until
	// then: it would keep its room on the disk for as long as the consumer does not come.
	newest bool
	bytes  []byte
	// make: the state as of the nil, and the session that was asked. A base has its state too.
	state *grouplog.State
	maker uint64

	rewind *grouplog.State // set by who has loaded a snapshot: delivery goes on after this
	missed uint64          // entries that were applied while a snapshot was written
	failed bool            // nothing could be returned, and nothing follows
	sent   chan struct{}   // closed: the nil is in the commit channel, or was
	asked  chan struct{}   // closed: instead of a load, the provider is called, which may never return
	done   chan struct{}
}

// Consume implements raftgroup.Subscription.Consume, which has the contract.
func (s *Subscription) Consume() ([]byte, error) {
	r, over := s.takeDue()
	if r == nil {
		if over {
			return nil, fmt.Errorf("structure %s: %w", s.cfg.Structure, api.ErrClosed)
		}
		return nil, fmt.Errorf("structure %s: %w", s.cfg.Structure, api.ErrNoSnapshotDue)
	}
	data, err := s.serve(r)
	if err != nil && s.manual && !r.failed {
		s.mu.Lock()
		s.due = r // to be tried again
		s.mu.Unlock()
		return nil, err
	}
	close(r.done)
	return data, err
}

// takeDue takes the outstanding nil, if the consumer has received it; over: none
// comes any more. A consumer that calls before that has commits in its channel
// which it has not applied: a snapshot of its state would lack them.
func (s *Subscription) takeDue() (r *rendezvous, over bool) {
	s.mu.Lock()
	r = s.due
	s.mu.Unlock()
	received := r != nil && s.received(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	over = s.ending || s.stopped
	if !received || s.due != r {
		return nil, over
	}
	s.due = nil
	return r, over
}

// received reports whether a nil was taken out of the commit channel. Nothing
// is sent behind it, so the channel is empty then.
func (s *Subscription) received(r *rendezvous) bool {
	if s.manual {
		return true
	}
	if len(s.commitCh) > 0 {
		return false
	}
	// The channel is empty: if the nil is not in it yet, it is being sent, and
	// that has room.
	select {
	case <-r.sent:
	case <-s.stop:
		if !isClosed(r.sent) {
			return false
		}
	}
	return len(s.commitCh) == 0
}

// serve does what a nil is for. An error ends the subscription, or, where
// nothing may wait, leaves the nil outstanding.
func (s *Subscription) serve(r *rendezvous) ([]byte, error) {
	switch {
	case r.make:
		return s.makeSnapshot(r)
	case r.newest:
		return s.loadNewest(r)
	}
	return append([]byte{}, r.bytes...), nil
}

// makeSnapshot calls the provider inside the consumer's call: whoever calls
// has applied all before the nil and nothing after it, so the state is exactly
// that of the cursor.
func (s *Subscription) makeSnapshot(r *rendezvous) ([]byte, error) {
	returned := false
	defer func() {
		if !returned { // and nobody consumes any more
			s.Report(fmt.Errorf("structure %s: snapshot of commit %d: %w", s.cfg.Structure, r.state.Commits, errExited))
		}
	}()
	data, err := s.callProvider()
	returned = true
	if err != nil {
		s.Report(fmt.Errorf("structure %s: snapshot of commit %d: %w", s.cfg.Structure, r.state.Commits, err))
		s.failedMake.Store(r.state.Index)
		return s.loadNewest(r)
	}
	g := s.source()
	if g == nil {
		return data, nil // the replica was removed meanwhile; the log that this was made of lives on elsewhere
	}
	write := func(to io.Writer) error {
		_, err := to.Write(data)
		return err
	}
	before := g.Applied()
	err = s.storeSnapshot(g, r, write, !s.manual)
	r.missed = g.Applied() - before
	if err != nil && s.env.Ctx.Err() == nil { // after a shutdown, another one is made
		// Nothing is lost: the log is still there, and the consumer's state is
		// the one that it has just shown us.
		s.Report(fmt.Errorf("group %s: store snapshot of commit %d: %w", g.Key(), r.state.Commits, err))
		s.failedMake.Store(r.state.Index)
	}
	return data, nil
}

// loadNewest returns the newest state that can be loaded, and has delivery go on
// after it. It goes on trying, unless nothing can come any more: a consumer that got
// an error instead would be handed commits that do not fit to its state. If another replica
// has come since the nil, whose snapshot is older than what the consumer has, that keeps its state.
func (s *Subscription) loadNewest(r *rendezvous) ([]byte, error) {
	for tries := 1; ; tries++ {
		g := s.source()
		if g != nil && !r.make && s.isAheadOfSnapshot(g) {
			if !isClosed(r.asked) {
				close(r.asked)
			}
			data, err := s.callProvider()
			if err == nil {
				r.rewind = nil
				return data, nil
			}
			s.Report(fmt.Errorf("structure %s: %w", s.cfg.Structure, err))
		}
		if g != nil {
			data, at, err := s.loadBytes(g)
			if err == nil {
				r.rewind = at
				return data, nil
			}
			if r.failed = s.endOnKeyError(err); r.failed {
				return nil, err
			}
			if !errors.Is(err, api.ErrClosed) {
				s.Report(fmt.Errorf("group %s: load snapshot, will try again: %w", g.Key(), err))
			}
			if s.manual {
				return nil, err
			}
		}
		switch {
		case (g == nil || tries >= strandedTries) && s.isStranded():
			r.failed = true
			return nil, fmt.Errorf("structure %s: %w: %w", s.cfg.Structure, api.ErrClosed, s.why())
		case s.manual:
			return nil, fmt.Errorf("structure %s: %w", s.cfg.Structure, api.ErrUnknownGroup)
		}
		if !s.pause(baseRetry) {
			r.failed = true
			return nil, fmt.Errorf("structure %s: %w", s.cfg.Structure, api.ErrClosed)
		}
	}
}

// isAheadOfSnapshot reports whether to load a replica's snapshot would set the consumer back.
func (s *Subscription) isAheadOfSnapshot(g Source) bool {
	return g.SnapshotIndex() < s.deliveredIndex.Load()
}

// loadBytes returns what a consumer can load, and the state behind it.
func (s *Subscription) loadBytes(g Source) ([]byte, *grouplog.State, error) {
	at, err := g.OpenSnapshot()
	if err != nil {
		return nil, nil, err
	}
	if at.Reader == nil {
		return s.findBase(g, at.State)
	}
	data, err := s.readSnapshot(at)
	s.closeReader(at.Reader)
	if err != nil {
		return nil, nil, failLoad(g, at, err)
	}
	return data, at.State, nil
}

// errNoBase says that the apply cursor has not come to the base yet.
var errNoBase = errors.New("the base is not applied yet")

// findBase walks the log from its beginning to the base, and returns a copy of
// it with the state behind it.
func (s *Subscription) findBase(g Source, start *grouplog.State) ([]byte, *grouplog.State, error) {
	c := &grouplog.Cursor{State: start, Cipher: s.NewCipher()}
	for {
		d, ok, err := c.Next(g.Log(false), g.Applied())
		switch {
		case err != nil:
			return nil, nil, err
		case d.Kind == grouplog.DeliverBase:
			return append([]byte{}, d.Base...), c.State, nil
		case d.Kind == grouplog.DeliverPayloads:
			// Only a log without a base record: what it held is lost to this walk.
			return nil, nil, fmt.Errorf("group %s: %w: commits before a base", g.Key(), grouplog.ErrMalformedEntry)
		case c.State.BaseSet:
			return []byte{}, c.State, nil
		case !ok:
			return nil, nil, errNoBase
		}
	}
}

// loadPiece is how much of a snapshot a shutdown waits for: 8 ms of a disk that reads 125 MB/s.
const loadPiece = 1 << 20

// readSnapshot reads a whole snapshot, and has it checked to its end. ErrClosed: the host shuts down.
func (s *Subscription) readSnapshot(at *LoadPoint) ([]byte, error) {
	r, size, err := s.plaintext(at)
	if err != nil {
		return nil, err
	}
	data := make([]byte, size)
	for piece := range slices.Chunk(data, loadPiece) {
		if isClosed(s.stop) {
			return nil, api.ErrClosed
		}
		if _, err := io.ReadFull(r, piece); err != nil {
			return nil, err
		}
	}
	// The checks of the file's end run where the reader finds it.
	if _, err := r.Read(make([]byte, 1)); err != io.EOF { //nolint:errorlint // io.Reader's contract
		if err == nil {
			err = io.ErrShortBuffer
		}
		return nil, err
	}
	return data, nil
}

func (s *Subscription) closeReader(r *snapshot.Reader) {
	if err := r.Close(); err != nil {
		s.env.Logger.Warn("close snapshot", "structure", s.cfg.Structure.String(), "error", err)
	}
}
