package subscription

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/internal/fault"
)

// Loading the structure's state replaces whatever a subscriber holds, so a subscriber with data of its own is refused.
//
// A Durable without a position is empty, was interrupted in Restore, or has data that the structure never had. Its bytes
// are opaque, but only in the last case is it much larger than the state that would replace it. The same comparison
// protects a state machine whose initial state is too large for a base.
//
// A channel subscriber may keep a copy of the structure on disk. It is refused only if its state is too large for a base,
// and cannot have come from the structure.

// existingSlack is how much an empty database may write beyond the structure's state, for its headers and its schema.
const existingSlack = 64 << 10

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
	limit := sizeLimit(size + existingSlack)
	switch err := m.captureTo(&limit); {
	case limit < 0:
		m.refuseExisting(fmt.Errorf("its Capture writes more than the %d bytes that would replace it", size))
	case err != nil && size == 0:
		m.refuseExisting(fmt.Errorf("the structure is empty, and the subscriber may not be: %w", err))
	}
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
	switch g := dl.source(); {
	case err == nil:
	case dl.hasOwnMachine() && forBase:
		dl.machine.refuseExisting(err)
	case dl.hasOwnMachine():
		dl.machine.unverified = true
	case forBase || g != nil && g.Status().Commits == 0:
		dl.oversized = err
	}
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
