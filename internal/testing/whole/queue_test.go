package whole

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/queue"
)

type intQueue = queue.Queue[int64]

// jobs checks that every item is delivered until it is acknowledged, and never afterwards. The ledger guards it.
type jobs struct {
	put      table[int64, bool]
	maybeAck table[int64, bool] // an Ack may have worked
	acked    table[int64, bool]
	taken    table[int64, int] // deliveries so far
	released table[int64, int] // calls of Release so far
}

// verdict is how a consumer ends a delivery.
type verdict string

const ack, nack, release verdict = "ack", "nack", "release"

func openQueue(c *client) func(context.Context) (*intQueue, error) {
	timeout := virtual.Pick(c.rand("delivery timeout"), 0, 3*second)
	capacity := virtual.Pick(c.rand("queue capacity"), 0, 8)
	return func(ctx context.Context) (*intQueue, error) {
		return queue.Open[int64](ctx, c.node(), "queue", queue.WithPlacement(c.placement()...), queue.WithTTL(c.ttl()),
			queue.WithDeliveryTimeout(timeout), queue.WithCapacity(capacity), queue.WithRetry(queue.Retry{MaxBackoff: 2 * second}))
	}
}

func queueWorkload(*world) (program, audit func(*client)) {
	j := new(jobs)
	work := func(c *client, q *intQueue) {
		switch work := virtual.Between(c.r, 0, virtual.Pick(c.r, 100*ms, 100*ms, 4*second)); c.r.IntN(8) {
		case 0:
			j.deploy(c)
		case 1:
			j.runWorkers(c, q, work)
		default:
			j.consume(c, q, work, virtual.Pick(c.r, ack, ack, ack, ack, nack, release))
		}
	}
	return func(c *client) { use(c, openQueue(c), withCommands(c, j.enqueue, j.produce, work)...) }, j.audit
}

func (j *jobs) produce(c *client, q *intQueue) {
	c.pause(500*ms, 1500*ms)
	v, delay := c.unique(), virtual.Pick(c.r, 0, 0, 2*second)
	put, calls := func(ctx context.Context) (uint64, error) { return q.PutAfter(ctx, v, delay) }, 1
	if c.r.IntN(3) == 0 {
		put, calls = func(ctx context.Context) (uint64, error) { return q.PutOnce(ctx, fmt.Sprint(v), v) }, 2
	}
	for i := range calls {
		id, err := wait(c, fmt.Sprint("put ", v), put)
		if i == 0 || err == nil { // a repetition's failure says nothing about the first call
			c.wrote(v, fmt.Sprint("queue item ", id), err)
		}
		if err == nil {
			c.record(func() { j.put.set(v, true) })
		} else if !unknown(err) {
			return
		}
	}
}

// runWorkers runs Consume for a while. Its end interrupts the handlers.
func (j *jobs) runWorkers(c *client, q *intQueue, work time.Duration) {
	ctx, cancel := context.WithTimeout(c.ctx, 3*second)
	defer cancel()
	err := q.Consume(ctx, 2, func(ctx context.Context, d *queue.Delivery[int64]) error {
		j.received(c, d)
		if !virtual.Sleep(ctx, work) {
			j.ending(c, d, release)
			return ctx.Err()
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		j.maybeAck.set(d.Value, true)
		return nil
	})
	if ctx.Err() == nil {
		c.ended("consume", err)
	}
}

func (j *jobs) consume(c *client, q *intQueue, work time.Duration, v verdict) {
	if d, number := j.take(c, q); d != nil {
		virtual.Sleep(c.ctx, work)
		err := c.finish(fmt.Sprint(v, " ", d.Value), j.ending(c, d, v), queue.ErrTimeout)
		j.ended(c, d, number, v, err)
	}
}

// deploy is a worker that is told to stop: it ends its job with a cancelled context, and closes its handle.
func (j *jobs) deploy(c *client) {
	q, _ := wait(c, "open", func(ctx context.Context) (*intQueue, error) {
		return queue.Open[int64](ctx, c.node(), "queue", queue.WithPlacement(c.placement()...), queue.WithTTL(c.ttl()))
	})
	if q == nil {
		return
	}
	d, number := j.take(c, q)
	if d == nil {
		_ = c.finish("close", q.Close)
		return
	}
	stopped, stop := context.WithCancel(c.ctx)
	stop()
	v := virtual.Pick(c.r, ack, release)
	err := j.ending(c, d, v)(stopped)
	if c.finish("close", q.Close) == nil && unknown(err) && c.mode == maintenance { // faults may have ended the session first
		err = nil
	}
	j.ended(c, d, number, v, err)
}

// take returns a delivery or nil, and its number among those of its item.
func (j *jobs) take(c *client, q *intQueue) (d *queue.Delivery[int64], number int) {
	d, err := wait(c, "take", q.Take)
	if err != nil {
		return nil, 0
	}
	return d, j.received(c, d)
}

func (j *jobs) received(c *client, d *queue.Delivery[int64]) (number int) {
	c.saw(d.Value, fmt.Sprint("queue item ", d.ID))
	var releases int
	c.record(func() {
		if j.acked[d.Value] && !over(d) {
			c.violated("delivery after Ack", "item %d", d.Value)
		}
		number, releases = j.taken[d.Value]+1, j.released[d.Value]
		j.taken.set(d.Value, number)
	})
	c.holds(fmt.Sprint("item ", d.Value), d, uint64(d.Attempt+releases), false)
	agreeOnAttempt(c, d, number)
	return number
}

// agreeOnAttempt checks nothing under faults, which can fail a take that no consumer has seen.
func agreeOnAttempt(c *client, d *queue.Delivery[int64], number int) {
	if c.mode == maintenance {
		agree(c, fmt.Sprint("attempt of delivery ", number, " of item ", d.Value), d.Attempt)
	}
}

func (j *jobs) ending(c *client, d *queue.Delivery[int64], v verdict) func(context.Context) error {
	switch v {
	case ack:
		return d.Ack
	case nack:
		return d.Nack
	}
	c.mu.Lock() // also if the client is void: the release may yet survive
	defer c.mu.Unlock()
	j.released.set(d.Value, j.released[d.Value]+1)
	return d.Release
}

func (j *jobs) ended(c *client, d *queue.Delivery[int64], number int, v verdict, err error) {
	if v == release && err == nil {
		agreeOnAttempt(c, d, number+1)
	}
	if v != ack {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil || unknown(err) || c.void() {
		j.maybeAck.set(d.Value, true)
	}
	if err == nil {
		if j.acked[d.Value] {
			c.violated("second Ack", "item %d", d.Value)
		}
		j.acked.set(d.Value, true)
	}
}

func (j *jobs) audit(c *client) {
	inspect(c, openQueue(c), func(q *intQueue) {
		for began := time.Now(); ; j.consume(c, q, 0, ack) {
			status, ok := must(c, "status", func(ctx context.Context) (queue.Status, error) { return q.Status(ctx) })
			if !ok || status.Ready+status.InFlight == 0 {
				break
			}
			if time.Since(began) > 10*time.Minute {
				c.violated("undeliverable item", "%+v", status)
				return
			}
		}
		for v := range j.put {
			if !j.maybeAck[v] {
				c.violated("lost item", "%d", v)
			}
		}
	})
}
