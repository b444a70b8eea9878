package subscription

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Loading the structure's state replaces whatever a subscriber holds, so a subscriber with data of its own is refused.
//
// A Durable without a position is empty, was interrupted in Restore, or has data that the structure never had. Its bytes
// are opaque, but only in the last case is it much larger than the structure's snapshot and log. The same comparison
// protects a state machine whose initial state is too large for a base.
//
// A channel subscriber may keep a copy of the structure on disk. It is refused only if its state is too large for a base,
// and cannot have come from the structure.

// existingSlack is how much an empty database may write beyond the structure's state, for its headers and its schema.
const existingSlack = 64 << 10

// currentPatience bounds the wait for a replica that lags, and currentPoll is the time between two looks at it.
const currentPatience, currentPoll = 30 * time.Second, 10 * time.Millisecond

var errLarger = errors.New("the state is larger than its replacement")

// sizeLimit is a writer that keeps nothing. It is negative once it has been given more bytes than it allowed.
type sizeLimit int64

// Write implements io.Writer.
func (l *sizeLimit) Write(p []byte) (int, error) {
	if *l -= sizeLimit(len(p)); *l < 0 {
		return 0, errLarger
	}
	return len(p), nil
}

// protectExisting ends the subscription if the first Restore, of size bytes, would erase data that only this copy has.
// A Capture that fails proves nothing, since a half-restored database may fail in any way, and Restore is its repair.
// But a state of no bytes repairs nothing.
func (m *machine) protectExisting(size int64) {
	if !m.unverified {
		return
	}
	m.unverified = false
	isLarger, err := m.exceeds(size)
	if isLarger { // the log after that state may have brought the rest
		if stored := m.currentStatus().Bytes; stored > size {
			size = stored
			isLarger, err = m.exceeds(size)
		}
	}
	switch {
	case isLarger:
		m.refuseExisting(fmt.Errorf("its Capture writes more than the %d bytes that would replace it", size))
	case err != nil && size == 0:
		m.refuseExisting(fmt.Errorf("the structure is empty, and the subscriber may not be: %w", err))
	}
}

// exceeds reports whether Capture writes much more than size bytes. The error is that of Capture.
func (m *machine) exceeds(size int64) (bool, error) {
	limit := sizeLimit(size + existingSlack)
	err := m.captureTo(&limit)
	return limit < 0, err
}

// currentStatus returns the replica's status once that has caught up. Without a quorum it returns what the replica knows.
func (l *link) currentStatus() *api.GroupStatus {
	g := l.source()
	if g == nil {
		return &api.GroupStatus{}
	}
	if l.manual {
		return g.Status()
	}
	ctx, cancel := context.WithTimeout(l.env.Ctx, currentPatience)
	defer cancel()
	for point, err := g.ReadIndex(ctx); err == nil && g.Status().Applied < point.Index; {
		select {
		case <-time.After(currentPoll):
		case <-ctx.Done():
			return g.Status()
		case <-l.stop:
			return g.Status()
		}
	}
	return g.Status()
}

func (m *machine) refuseExisting(evidence error) {
	if m.broken == nil {
		m.fail(m.existingData(evidence), nil)
	}
}

func (l *link) existingData(evidence error) error {
	return fmt.Errorf("structure %s: %w: %w", l.cfg.Structure, fault.ErrExistingData, evidence)
}

// hasOwnMachine reports whether the subscriber is a state machine, and not channels with or without a handle.
func (dl *delivery) hasOwnMachine() bool { return dl.machine != nil && dl.machine.handle == nil }

// noteOversized takes the error of an initial state that is too large for a base, or nil. forBase says that the structure had no base.
func (dl *delivery) noteOversized(err error, forBase bool) {
	dl.oversized = nil
	switch {
	case err == nil:
	case dl.hasOwnMachine() && forBase:
		dl.machine.refuseExisting(err)
	case dl.hasOwnMachine():
		dl.machine.unverified = true
	case forBase || dl.hasNoChanges():
		dl.oversized = err
	}
}

// hasNoChanges reports whether the structure has never had a change. It asks the leader only if the replica knows of none.
func (l *link) hasNoChanges() bool {
	g := l.source()
	return g != nil && g.Status().Commits == 0 && l.currentStatus().Commits == 0
}

// beginBaseLoad makes the load of the base due, unless that would erase a channel subscriber's own state.
func (d *deliverer) beginBaseLoad(r *rendezvous) step {
	dl := d.delivery
	if dl.oversized == nil {
		return d.beginRendezvous(r)
	}
	dl.endAtOnce(dl.existingData(dl.oversized))
	return d.end()
}
