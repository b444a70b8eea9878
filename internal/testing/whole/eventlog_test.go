package whole

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/eventlog"
)

type intLog = eventlog.Log[int64]

func openLog(c *client) func(context.Context) (*intLog, error) {
	return func(ctx context.Context) (*intLog, error) {
		return eventlog.Open[int64](ctx, c.node(), "log", eventlog.WithPlacement(c.placement()...))
	}
}

func eventLogWorkload(*world) (program, audit func(*client)) {
	handled := new(handledEvents)
	program = func(c *client) {
		next := uint64(1) // across handles
		use(c, openLog(c), appendEvent, commitOffset, handled.consume, func(c *client, l *intLog) {
			for e, err := range l.Follow(c.ctx, next) {
				if err != nil {
					c.ended("follow", err)
					return
				}
				next = checkEvent(c, e, next)
			}
		})
	}
	return program, func(c *client) {
		inspect(c, openLog(c), func(l *intLog) {
			floor, next := c.floor("log"), uint64(1)
			for e, err := range l.Read(c.ctx, next) {
				if err != nil {
					c.violated("audit", "read: %v", err)
					return
				}
				next = checkEvent(c, e, next)
			}
			reached(c, "log", floor, next-1)
			handled.checkStored(c, l)
		})
	}
}

func appendEvent(c *client, l *intLog) {
	v, floor := c.unique(), c.floor("log")
	offset, err := call(c, fmt.Sprint("append ", v), func(ctx context.Context) (uint64, error) { return l.Append(ctx, v) })
	if c.wrote(v, fmt.Sprint("log offset ", offset), err); err == nil {
		agree(c, fmt.Sprint("event ", offset), v)
		reached(c, "log", floor+1, offset)
	}
}

// commitOffset has all processes commit recent offsets of one consumer. The stored one must never fall.
func commitOffset(c *client, l *intLog) {
	offset := uint64(max(c.floor("log")+1-c.r.Int64N(20), 1))
	if c.do(fmt.Sprint("commit ", offset), func(ctx context.Context) error { return l.CommitOffset(ctx, "consumer", offset) }) == nil {
		reached(c, "offset", 0, offset)
	}
	floor := c.floor("offset")
	if stored, err := call(c, "offset", func(ctx context.Context) (uint64, error) { return l.Offset(ctx, "consumer") }); err == nil {
		reached(c, "offset", floor, stored)
		c.progress()
	}
}

// laterEpoch separates the first offsets from those after a promotion, which start at the log time.
const laterEpoch = 1 << 40

var errHandlerFails = errors.New("the handler fails")

// handledEvents checks that Consume skips no event and stores its offset. All processes consume under one name.
type handledEvents struct {
	next uint64 // one past the last event whose handler has succeeded; the ledger guards it
}

// consume runs Consume until its handler fails, or for a while.
func (h *handledEvents) consume(c *client, l *intLog) {
	ctx, cancel := context.WithTimeout(c.ctx, virtual.Between(c.r, 0, 5*second))
	defer cancel()
	floor, next := c.floor("consumed"), uint64(0)
	err := l.Consume(ctx, "handler", func(ctx context.Context, e eventlog.Event[int64]) error {
		if next == 0 {
			next = e.Offset
			h.checkResumption(c, floor, e.Offset)
		}
		after := checkEvent(c, e, next)
		if c.r.IntN(50) == 0 || !virtual.Sleep(ctx, virtual.Between(c.r, 0, 20*ms)) {
			return errHandlerFails
		}
		c.mu.Lock() // also if the client is void: its offset may yet survive
		defer c.mu.Unlock()
		next, h.next = after, max(h.next, after)
		return nil
	})
	if !is(err, errHandlerFails, context.DeadlineExceeded, context.Canceled) {
		c.ended("consume", err)
		return
	}
	if c.note(err); !unknown(err) && !c.handle.stopped.Load() {
		reached(c, "consumed", 0, next)
		c.progress()
	}
}

// checkResumption expects an offset that is no older than a stored one, and not past an event that has not succeeded.
func (h *handledEvents) checkResumption(c *client, floor int64, offset uint64) {
	reached(c, "resumed", floor, offset)
	var next uint64
	c.record(func() { next = max(h.next, 1) })
	switch {
	case c.on["two-sites"] && next < laterEpoch && offset > laterEpoch:
		agree(c, "start of the new epoch", offset)
	case offset > next:
		c.violated("skipped event", "the consumer resumes at %d, but nobody has handled %d", offset, next)
	}
}

func (h *handledEvents) checkStored(c *client, l *intLog) {
	floor := c.floor("consumed")
	if offset, ok := must(c, "offset", func(ctx context.Context) (uint64, error) { return l.Offset(ctx, "handler") }); ok {
		h.checkResumption(c, floor, offset)
	}
}

// checkEvent returns the offset that must follow.
func checkEvent(c *client, e eventlog.Event[int64], want uint64) uint64 {
	if c.on["two-sites"] && want < laterEpoch && e.Offset > laterEpoch {
		agree(c, "end of the promoted log", want)
		agree(c, "start of the new epoch", e.Offset)
	} else if e.Offset != want {
		c.violated("gap in the log", "offset %d, want %d", e.Offset, want)
	}
	c.wrote(e.Value, fmt.Sprint("log offset ", e.Offset), nil)
	agree(c, fmt.Sprint("event ", e.Offset), e.Value)
	agree(c, fmt.Sprint("time of event ", e.Offset), e.Time.UnixNano())
	reached(c, "log", 0, e.Offset)
	return e.Offset + 1
}
