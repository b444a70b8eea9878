package subscription

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// deadlines tells the replica and readers when a state machine needs its next entry. All are log times.
type deadlines struct {
	next    atomic.Int64 // 0: none
	overdue atomic.Int64 // a value of next that the leader's clock has passed, and a reader waits for
}

// publishDeadline asks the machine for its deadline. It must precede applyWaiters.advance: a reader that
// sees an applied index also sees the deadline as of that index.
func (m *machine) publishDeadline(at *grouplog.State) {
	if m.timers == nil || at == nil {
		return
	}
	var deadline time.Time
	if m.broken == nil && !m.torn && at.BaseSet {
		_ = m.call("NextDeadline", func() error { deadline = m.timers.NextDeadline(); return nil })
	}
	var next int64
	switch {
	case deadline.IsZero() || deadline.After(time.Unix(0, math.MaxInt64)):
	case deadline.After(time.Unix(0, at.Clock)):
		next = deadline.UnixNano()
	default:
		next = at.Clock + 1 // it has passed, and OnTimer needs one more entry
	}
	if m.progress.deadline.next.Swap(next) != next {
		m.wakeSource()
	}
}

// awaitTimers waits until the timers that were due at a read point have fired, and returns the index
// that covers them. The machine has applied the point's index.
func (q *Reads) awaitTimers(ctx context.Context, point ReadPoint) (uint64, error) {
	if !q.hasTimers {
		return point.Index, nil
	}
	for index := point.Index; ; {
		index = max(index, q.progress.applied.Load())
		next := q.progress.deadline.next.Load()
		if next == 0 || next > point.Time {
			return index, nil
		}
		if user, ok := q.cfg.Machine.(ability.PartialReader); ok && user.IgnoresTimers(ctx, time.Unix(0, point.Time)) {
			return index, nil
		}
		if q.progress.deadline.overdue.Swap(next) != next {
			q.wakeSource()
		}
		index++
		if err := q.progress.awaitIndex(ctx, index); err != nil {
			return 0, err
		}
	}
}

// Deadline returns the log time at which the state machine needs an entry, or 0. overdue says that a
// reader is waiting for it.
func (p Port) Deadline() (next int64, overdue bool) {
	m := p.s.machine
	if m == nil {
		return 0, false
	}
	next = m.progress.deadline.next.Load()
	return next, next == m.progress.deadline.overdue.Load()
}
