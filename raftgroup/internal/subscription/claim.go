package subscription

import (
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A structure that a writer, a follower or an import has begun has a stored state without a kind. Nothing then tells
// a follower that its snapshot would erase a TypedMachine's state. So the TypedMachine marks its changes in the log, and
// a follower that has passed a mark refuses snapshots. A TypedMachine that only reads commits a mark without a change.
//
// A TypedMachine may also have subscribed to another program's structure by mistake, and must not take that over. So it
// marks no change once it has failed to decode anything. It claims the structure in any other way only after it has
// decoded at least one change, and all of them in full.

// kindClaim holds the facts about that claim. The step reads them without a lock.
type kindClaim struct {
	unmarked atomic.Bool // the last base or snapshot that the subscriber has looked at has no kind
	recorded atomic.Bool // the subscriber has passed a mark in the log
	doubted  atomic.Bool // it is a TypedMachine that has lost a part of that state, or of a later change
	decoded  atomic.Bool // it is a TypedMachine that has applied changes, and lost nothing of them or of that state
}

func (c *kindClaim) isDue() bool { return c.unmarked.Load() && c.decoded.Load() }

// noteCursor follows each entry that delivery passes.
func (c *kindClaim) noteCursor(at *grouplog.Cursor) {
	if at.PassedTyped && !c.recorded.Load() {
		c.recorded.Store(true)
	}
}

// noteDecoded follows a call of Apply or Restore.
func (m *machine) noteDecoded(hasChanges bool) {
	claim := &m.evidence.claim
	if m.dropper == nil || !claim.unmarked.Load() {
		return
	}
	discarder, mayDiscard := m.dropper.(ability.Discarder)
	hasLost := m.broken != nil || m.dropper.Dropped() != nil || mayDiscard && discarder.HasDiscarded()
	claim.doubted.Store(hasLost)
	if decoded := hasChanges && !hasLost; claim.decoded.Swap(decoded) != decoded {
		m.wakeSource()
	}
}

// MarksChanges reports whether the subscriber is a TypedMachine that has no reason to doubt that the structure is its own.
func (p Port) MarksChanges() bool {
	isTyped := p.s.machine != nil && p.s.machine.dropper != nil
	return isTyped && !p.s.evidence.claim.doubted.Load() && p.s.obstacles.failedLoad.Load() == nil
}

// OwesKind reports whether the subscriber has decoded the changes of a structure whose stored state has no kind.
func (p Port) OwesKind() bool { return p.s.evidence.claim.isDue() }

// HasRecordedKind reports whether the subscriber has passed a mark in the log.
func (p Port) HasRecordedKind() bool { return p.s.evidence.claim.recorded.Load() }

// InviteClaim is Invite for a snapshot that gives the stored state its kind. When the subscriber reaches the entry, it looks at the newest snapshot, and
// lets the invitation lapse if it no longer owes one.
func (p Port) InviteClaim(after uint64, now time.Time) *Invitation {
	return p.open(&Invitation{after: after, isClaim: true}, now)
}
