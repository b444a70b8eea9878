package subscription

import (
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/ability"
)

// A structure that a writer, a follower or an import has begun has a stored state without a kind. Nothing then tells
// a follower that its snapshot would erase a TypedMachine's state. So the TypedMachine claims the structure with
// an early snapshot of its own.
//
// A TypedMachine may also have subscribed to another program's structure by mistake, and its snapshot would erase that
// program's state. So it claims a structure only after it has decoded at least one change, and all of them in full.

// kindClaim holds the facts that make that snapshot due. The step reads them without a lock.
type kindClaim struct {
	unmarked atomic.Bool // the last base or snapshot that the subscriber has looked at has no kind
	decoded  atomic.Bool // it is a TypedMachine that has applied changes, and lost nothing of them or of that state
}

func (c *kindClaim) isDue() bool { return c.unmarked.Load() && c.decoded.Load() }

// noteDecoded follows a call of Apply.
func (m *machine) noteDecoded() {
	claim := &m.evidence.claim
	if m.dropper == nil || !claim.unmarked.Load() {
		return
	}
	decoded := m.broken == nil && m.dropper.Dropped() == nil
	if d, ok := m.dropper.(ability.Discarder); ok && d.HasDiscarded() {
		decoded = false
	}
	if claim.decoded.Swap(decoded) != decoded {
		m.wakeSource()
	}
}

// OwesKind reports whether the subscriber should be invited, so that its snapshot gives the structure its kind.
func (p Port) OwesKind() bool { return p.s.evidence.claim.isDue() }

// InviteClaim is Invite for that snapshot. When the subscriber reaches the entry, it looks at the newest snapshot, and
// lets the invitation lapse if it no longer owes one.
func (p Port) InviteClaim(after uint64, now time.Time) *Invitation {
	return p.open(&Invitation{after: after, isClaim: true}, now)
}
