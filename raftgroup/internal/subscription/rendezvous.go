package subscription

import (
	"errors"
	"fmt"
	"io"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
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
	// make: nil for a request, which is in the applied state.
	invitation *Invitation

	rewind *grouplog.State // set by who has loaded a snapshot: delivery goes on after this
	missed uint64          // entries that were applied while a snapshot was written
	failed bool            // nothing could be returned, and nothing follows
	sent   chan struct{}   // closed: the nil is in the commit channel, or was
	asked  chan struct{}   // closed: instead of a load, the provider is called, which may never return
	done   chan struct{}
}

// consume serves the outstanding nil.
func (dl *delivery) consume() ([]byte, error) {
	r, over := dl.takeDue()
	if r == nil {
		if over {
			return nil, fmt.Errorf("structure %s: %w", dl.cfg.Structure, api.ErrClosed)
		}
		return nil, fmt.Errorf("structure %s: %w", dl.cfg.Structure, api.ErrNoSnapshotDue)
	}
	data, err := dl.serve(r)
	if err != nil && dl.manual && !r.failed {
		dl.setDue(r) // to be tried again
		return nil, err
	}
	dl.servedBytes.Store(int64(len(data)))
	close(r.done)
	return data, err
}

// setDue makes a nil outstanding, or none.
func (dl *delivery) setDue(r *rendezvous) {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	dl.due = r
}

// outstanding returns the nil for which Consume has not been called, if there is one.
func (dl *delivery) outstanding() *rendezvous {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	return dl.due
}

// takeDue takes the outstanding nil, if the consumer has received it; over: none
// comes any more. A consumer that calls before that has commits in its channel
// which it has not applied: a snapshot of its state would lack them.
func (dl *delivery) takeDue() (r *rendezvous, over bool) {
	r = dl.outstanding()
	received := r != nil && dl.received(r)
	dl.mu.Lock()
	defer dl.mu.Unlock()
	over = dl.ending || isClosed(dl.stop)
	if !received || dl.due != r {
		return nil, over
	}
	dl.due = nil
	return r, over
}

// received reports whether a nil was taken out of the commit channel. Nothing
// is sent behind it, so the channel is empty then.
func (dl *delivery) received(r *rendezvous) bool {
	if dl.manual {
		return true
	}
	if len(dl.commits.ch) > 0 {
		return false
	}
	// The channel is empty: if the nil is not in it yet, it is being sent, and
	// that has room.
	select {
	case <-r.sent:
	case <-dl.stop:
		if !isClosed(r.sent) {
			return false
		}
	}
	return len(dl.commits.ch) == 0
}

// serve does what a nil is for. An error ends the subscription, or, where
// nothing may wait, leaves the nil outstanding.
func (dl *delivery) serve(r *rendezvous) ([]byte, error) {
	switch {
	case r.make:
		return dl.makeSnapshot(r)
	case r.newest:
		return dl.loadNewest(r)
	}
	return append([]byte{}, r.bytes...), nil
}

// makeSnapshot calls the provider inside the consumer's call: whoever calls
// has applied all before the nil and nothing after it, so the state is exactly
// that of the cursor.
func (dl *delivery) makeSnapshot(r *rendezvous) ([]byte, error) {
	dl.obstacles.capturing.Store(true)
	defer dl.obstacles.capturing.Store(false)
	// The nil of a lapsed invitation cannot be taken out of the channel, so the consumer still gets its state back.
	isWanted := r.invitation == nil || r.invitation.accept(r.state.Index, dl.env.Clock.Now())
	returned := false
	defer func() {
		if !returned { // and nobody consumes any more
			dl.report(fmt.Errorf("structure %s: snapshot of commit %d: %w", dl.cfg.Structure, r.state.Commits, errExited))
		}
	}()
	data, err := dl.callProvider()
	returned = true
	if err != nil {
		snapshots{dl.link}.failMake(r, err)
		return dl.loadNewest(r)
	}
	g := dl.source()
	if g == nil || !isWanted {
		return data, nil // if the replica was removed meanwhile, the log that this was made of lives on elsewhere
	}
	write := func(to io.Writer) error {
		_, err := to.Write(data)
		return err
	}
	before := g.Applied()
	err = snapshots{dl.link}.storeSnapshot(g, r, write, false) // not paced: the consumer waits
	r.missed = g.Applied() - before
	if err != nil && dl.env.Ctx.Err() == nil { // after a shutdown, another one is made
		// Nothing is lost: the log is still there, and the consumer's state is
		// the one that it has just shown us.
		dl.report(fmt.Errorf("group %s: store snapshot of commit %d: %w", g.Key(), r.state.Commits, err))
		snapshots{dl.link}.refuseMake(r, err)
	}
	return data, nil
}

// loadNewest returns the newest state that can be loaded, and has delivery go on
// after it. It goes on trying, unless nothing can come any more: a consumer that got
// an error instead would be handed commits that do not fit to its state. If another replica
// has come since the nil, whose snapshot is older than what the consumer has, that keeps its state.
func (dl *delivery) loadNewest(r *rendezvous) ([]byte, error) {
	for tries := 1; ; tries++ {
		g := dl.source()
		if g != nil && !r.make && dl.isAheadOfSnapshot(g) {
			if !isClosed(r.asked) {
				close(r.asked)
			}
			data, err := dl.callProvider()
			if err == nil {
				r.rewind = nil
				return data, nil
			}
			dl.report(fmt.Errorf("structure %s: %w", dl.cfg.Structure, err))
		}
		if g != nil {
			data, at, err := snapshots{dl.link}.loadBytes(g)
			if err == nil {
				r.rewind = at
				return data, nil
			}
			if r.failed = dl.endOnKeyError(err); r.failed {
				return nil, err
			}
			if !errors.Is(err, api.ErrClosed) {
				dl.report(fmt.Errorf("group %s: load snapshot, will try again: %w", g.Key(), err))
			}
			if dl.manual {
				return nil, err
			}
		}
		switch {
		case (g == nil || tries >= strandedTries) && dl.isStranded():
			r.failed = true
			return nil, fmt.Errorf("structure %s: %w: %w", dl.cfg.Structure, api.ErrClosed, dl.why())
		case dl.manual:
			return nil, fmt.Errorf("structure %s: %w", dl.cfg.Structure, api.ErrUnknownGroup)
		}
		if !dl.pause(baseRetry) {
			r.failed = true
			return nil, fmt.Errorf("structure %s: %w", dl.cfg.Structure, api.ErrClosed)
		}
	}
}

// isAheadOfSnapshot reports whether to load a replica's snapshot would set the consumer back.
func (dl *delivery) isAheadOfSnapshot(g Source) bool {
	return g.SnapshotIndex() < dl.deliveredIndex.Load()
}
