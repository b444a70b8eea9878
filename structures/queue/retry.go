package queue

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

// Unlimited is the MaxAttempts of a queue that never gives up on an item.
const Unlimited = -1

// upgradePatience bounds how long a take waits for the default backoff to be stored.
const upgradePatience = 2 * time.Second

// Retry says what becomes of an item after a failed attempt: a Nack, a timeout, or the end of its
// consumer's session. In [WithRetry], a zero field keeps the present setting.
type Retry struct {
	// MaxAttempts is the attempt after whose failure an item becomes a dead letter. The default is Unlimited.
	MaxAttempts int
	// BackoffAfter is the first attempt after whose failure an item is delayed, and then moves to the back
	// of the queue. After earlier ones it returns to its place at once. The default is 4.
	BackoffAfter int
	// MinBackoff is the first delay, 100 ms by default. Each further one is twice as long.
	MinBackoff time.Duration
	// MaxBackoff ends the doubling. The default is 30 s.
	MaxBackoff time.Duration
}

// defaultRetry is part of format version 2.
var defaultRetry = Retry{MaxAttempts: Unlimited, BackoffAfter: 4, MinBackoff: 100 * time.Millisecond, MaxBackoff: 30 * time.Second}

func (r Retry) check() error {
	if r.MaxAttempts < Unlimited || r.BackoffAfter < 0 {
		return fmt.Errorf("%w: negative MaxAttempts %d or BackoffAfter %d", structures.ErrInvalid, r.MaxAttempts, r.BackoffAfter)
	}
	if r.MaxBackoff != 0 && r.MaxBackoff < r.MinBackoff {
		return fmt.Errorf("%w: MaxBackoff %s is less than MinBackoff %s", structures.ErrInvalid, r.MaxBackoff, r.MinBackoff)
	}
	return cmp.Or(base.CheckDuration("MinBackoff", r.MinBackoff, 0), base.CheckDuration("MaxBackoff", r.MaxBackoff, 0))
}

// with returns r with the fields that are not zero in named.
func (r Retry) with(named Retry) Retry {
	return Retry{
		cmp.Or(named.MaxAttempts, r.MaxAttempts), cmp.Or(named.BackoffAfter, r.BackoffAfter),
		cmp.Or(named.MinBackoff, r.MinBackoff), cmp.Or(named.MaxBackoff, r.MaxBackoff),
	}
}

func (r Retry) exhausted(attempts uint64) bool {
	return r.MaxAttempts > 0 && attempts >= uint64(r.MaxAttempts)
}

// backoff returns the delay after an item's last attempt. If the two bounds were named separately and
// contradict each other, the longer one holds.
func (r Retry) backoff(attempts uint64) time.Duration {
	if attempts < uint64(r.BackoffAfter) {
		return 0
	}
	limit := max(r.MinBackoff, r.MaxBackoff)
	if doublings := attempts - uint64(r.BackoffAfter); r.MinBackoff <= limit>>doublings {
		return r.MinBackoff << doublings
	}
	return limit
}

// encode keeps the counts within an int of any platform.
func (r Retry) encode() *queuepb.Retry {
	return &queuepb.Retry{
		MaxAttempts: int32(min(r.MaxAttempts, math.MaxInt32)), BackoffAfter: int32(min(r.BackoffAfter, math.MaxInt32)),
		MinBackoffNanos: int64(r.MinBackoff), MaxBackoffNanos: int64(r.MaxBackoff),
	}
}

func decodeRetry(r *queuepb.Retry) Retry {
	return Retry{int(r.GetMaxAttempts()), int(r.GetBackoffAfter()), time.Duration(r.GetMinBackoffNanos()), time.Duration(r.GetMaxBackoffNanos())}
}

func (m *machine) retryAfter(named Retry) Retry { return defaultRetry.with(m.retry).with(named) }

func (m *machine) setRetry(named Retry) error {
	err := named.check()
	if err == nil {
		m.retry = m.retryAfter(named)
	}
	return err
}

// Retry reads the queue's settings for failed items, linearizably by default. [WithRetry] accepts the result.
func (q *Queue[T]) Retry(ctx context.Context, level ...copycat.ReadLevel) (r Retry, err error) {
	err = q.handle.Read(ctx, level, func() { r = q.machine.retryAfter(Retry{}) })
	r.MaxBackoff = max(r.MinBackoff, r.MaxBackoff) // as in backoff
	return r, q.handle.Wrap("retry", err)
}

// setRetry stores the named settings, and the defaults for those that the queue lacks.
func (q *Queue[T]) setRetry(ctx context.Context, named Retry) error {
	var same bool
	if err := q.handle.View(func() { same = q.machine.retryAfter(named) == q.machine.retry }); err != nil || same {
		return err
	}
	_, err := q.propose(ctx, queuepb.Command{Op: queuepb.Command_RETRY, Retry: named.encode()})
	return err
}

// prepareBackoff stores the default settings once an item's next failure needs them. It precedes
// the delivery because the item may crash its consumer.
func (q *Queue[T]) prepareBackoff(ctx context.Context, it item) {
	if it.attempts >= uint64(defaultRetry.BackoffAfter) {
		ctx, cancel := context.WithTimeout(ctx, upgradePatience)
		defer cancel()
		_ = q.setRetry(ctx, Retry{}) // the next delivery tries again
	}
}
