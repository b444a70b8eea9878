package copycat

import (
	"context"
	"time"
)

// ReadLevel says how current a copy must be for a read. It is comparable. The zero value is Linearizable.
type ReadLevel struct {
	byPosition bool
	position   Position
	staleness  time.Duration
}

var (
	// Linearizable reads see everything that was committed before the call. They cost a ReadBarrier.
	Linearizable = ReadLevel{}
	// LocalRead reads see the copy as it is, however old. They never wait or fail.
	LocalRead = AtLeast(Position{})
)

// BoundedStaleness reads see everything that was committed more than d before the call. The first one costs a
// ReadBarrier. While reads continue, CopyCat repeats the barrier in the background every d/2, so they need no
// round trip if a barrier takes less than that. Without a quorum they wait once d has passed. Only this
// node's monotonic clock is used. A d of zero or less means Linearizable.
func BoundedStaleness(d time.Duration) ReadLevel { return ReadLevel{staleness: max(d, 0)} }

// Staleness returns the bound of a BoundedStaleness level, and zero for any other.
func (l ReadLevel) Staleness() time.Duration { return l.staleness }

// AtLeast reads see everything up to p, which may come from another node. They send no message, and wait
// only if this copy is behind. The zero Position means LocalRead.
func AtLeast(p Position) ReadLevel { return ReadLevel{byPosition: true, position: p} }

// Read waits until the state machine is as current as level requires. Read from the state machine
// afterwards. The errors are those of ReadBarrier, and ErrForeignPosition. Do not call it from within
// the state machine.
func (s *Subscription) Read(ctx context.Context, level ReadLevel) error {
	if level.byPosition {
		return s.sub.ReadAtLeast(ctx, level.position)
	}
	return s.sub.ReadFresh(ctx, level.staleness)
}

// Position covers every Propose that has returned here, and everything that has been read from the state
// machine. Pass it to AtLeast on another node for read-your-writes and monotonic reads. It is zero until
// delivery begins. It includes a call that is still running, so a Durable stores Commit.Position instead.
func (s *Subscription) Position() Position { return s.sub.Position() }
