package whole

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/structures/eventlog"
)

type intLog = eventlog.Log[int64]

func openLog(c *client) func(context.Context) (*intLog, error) {
	return func(ctx context.Context) (*intLog, error) {
		return eventlog.Open[int64](ctx, c.node(), "log", eventlog.WithPlacement(c.placement()...))
	}
}

func eventLogWorkload(*world) (program, audit func(*client)) {
	program = func(c *client) {
		next := uint64(1) // across handles
		use(c, openLog(c), appendEvent, commitOffset, func(c *client, l *intLog) {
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

// checkEvent returns the offset that must follow.
func checkEvent(c *client, e eventlog.Event[int64], want uint64) uint64 {
	const epoch = 1 << 40 // offsets after a promotion start at the log time
	if c.on["two-sites"] && want < epoch && e.Offset > epoch {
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
