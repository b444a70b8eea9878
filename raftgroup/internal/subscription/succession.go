package subscription

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/lease"
)

// NeedsEpoch reports whether the state machine's numbers must not repeat those of a replaced history.
// Any machine that receives a Commit can hand out its Serial, and a proxy's changes are numbered for others.
func (s *Subscription) NeedsEpoch() bool { return s.machine != nil && s.machine.needsLevel() }

// HoldOff keeps the next session from its owner until a time at which the leases of a replaced history have
// run out. The session can propose meanwhile.
func (p Port) HoldOff(until time.Time) {
	t := &p.s.machine.slot
	t.update(func() { t.holdOff = until })
}

// awaitHoldOff returns early if the lease ends.
func (t *sessionSlot) awaitHoldOff(ctx context.Context, l *lease.Lease) error {
	t.mu.Lock()
	until := t.holdOff
	t.mu.Unlock()
	for l.Err() == nil && t.env.Clock.Now().Before(until) {
		left := until.Sub(t.env.Clock.Now())
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("%w: a lease from before the structure's recovery or deletion may last another %s", err, left.Round(time.Millisecond))
		}
		within, cancel := t.env.Tasks.Within(ctx, left)
		_ = t.env.Tasks.Await(within, l.Done()) // the next round finds out which it was
		cancel()
	}
	return nil
}
