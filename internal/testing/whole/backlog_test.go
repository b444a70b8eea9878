package whole

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/eventlog"
)

// The workload "backlog" appends faster than its consumer processes, to a log that keeps unprocessed events.
// The consumer must lose none, the log must stay within its limit, and appends must go on.

// backlogBytes is room for about ten events.
const backlogBytes = 700

// shrinkCommand stores the policy KEEP with a limit of backlogBytes. A handle sends that policy only with the default
// limit, which no simulation can fill. The bytes are an envelope and a SET_RETENTION of eventlog.proto.
var shrinkCommand = []byte{0xC5, 0x7C, 8, 1, 1 << 3, 4, 4<<3 | 2, 3, 2 << 3, backlogBytes%128 + 128, backlogBytes / 128, 6 << 3, 1}

func openBacklog(c *client) func(context.Context) (*intLog, error) {
	return func(ctx context.Context) (*intLog, error) {
		return eventlog.Open[int64](ctx, c.node(), "backlog", eventlog.WithPlacement(c.placement()...))
	}
}

func backlogWorkload(*world) (program, audit func(*client)) {
	program = func(c *client) { use(c, openBacklog(c), fillBacklog, consumeBacklog, superviseBacklog) }
	return program, nil
}

// fillBacklog registers the consumer before it appends.
func fillBacklog(c *client, l *intLog) {
	if c.do("register", func(ctx context.Context) error { return l.CommitOffset(ctx, "slow", eventlog.Oldest) }) != nil {
		return
	}
	for range 3 {
		add, v := virtual.Pick(c.r, l.Append, l.Append, l.TryAppend), c.unique()
		offset, err := wait(c, fmt.Sprint("append ", v), func(ctx context.Context) (uint64, error) { return add(ctx, v) })
		if c.wrote(v, fmt.Sprint("backlog offset ", offset), err); err == nil {
			agree(c, fmt.Sprint("backlog event ", offset), v)
		}
		if full, ok := errors.AsType[*eventlog.FullError](err); ok != is(err, structures.ErrFull) || ok && full.Consumer != "slow" {
			c.violated("wrong refusal", "%v", err)
		}
	}
}

// consumeBacklog may be overtaken by the consumer of the same name in another process, and then ends with ErrTruncated.
func consumeBacklog(c *client, l *intLog) {
	ctx, cancel := context.WithTimeout(c.ctx, virtual.Between(c.r, 0, 3*second))
	defer cancel()
	err := l.Consume(ctx, "slow", func(ctx context.Context, e eventlog.Event[int64]) error {
		c.wrote(e.Value, fmt.Sprint("backlog offset ", e.Offset), nil)
		agree(c, fmt.Sprint("backlog event ", e.Offset), e.Value)
		if !virtual.Sleep(ctx, virtual.Between(c.r, 0, 400*ms)) {
			return errHandlerFails
		}
		c.progress()
		return nil
	})
	if !is(err, errHandlerFails, eventlog.ErrTruncated, context.DeadlineExceeded, context.Canceled) {
		c.ended("consume", err)
	}
}

// superviseBacklog shrinks the log unless it is encrypted, and lists its consumer as copycat consumers does.
func superviseBacklog(c *client, l *intLog) {
	c.operator = true // a command fails when the subscriber that it has picked shuts down
	s, err := call(c, "status", func(ctx context.Context) (eventlog.Status, error) { return l.Status(ctx) })
	if err == nil && s.Retention.MaxBytes != backlogBytes && c.ring == nil {
		_ = c.do("shrink", c.shrinkBacklog) // the next round repeats it
	}
	row, err := wait(c, "consumers", func(ctx context.Context) (inquiry.Row, error) {
		return command(ctx, c, "backlog", eventlog.Open[int64], inquiry.Request{Op: inquiry.Consumers})
	})
	if err != nil || row.Consumer == nil {
		return
	}
	if c.progress(); row.Consumer.Lost > 0 {
		c.violated("lost events", "%+v", *row.Consumer)
	}
	within := s.Retention.MaxBytes == backlogBytes && s.Bytes <= backlogBytes                       // right after the shrinking, it may hold more
	if within && (row.Consumer.Bytes > backlogBytes || !row.Consumer.Holds) && !c.on["two-sites"] { // a promotion may undo the shrinking
		c.violated("overfull log", "%+v", *row.Consumer)
	}
}

func (c *client) shrinkBacklog(ctx context.Context) error {
	ctx, target := c.c.Operator(ctx, c.p.Index)
	at, err := nodestatus.Locate.Call(ctx, target, *copycat.NamedID("backlog"))
	if err == nil {
		_, err = nodestatus.Propose.Call(ctx, target, nodestatus.Proposal{Location: at, Change: shrinkCommand})
	}
	return err
}
