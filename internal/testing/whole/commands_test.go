package whole

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
)

// The feature "commands" sends the CLI's data commands over the control protocol. Their results join the
// histories of the programs' calls.

const commandTimeout = 10 * second

// withCommands adds a loop of commands to those of a handle, if the seed has chosen them.
func withCommands[H closer](c *client, commands func(*client), loops ...func(*client, H)) []func(*client, H) {
	if !c.on["commands"] {
		return loops
	}
	return append(loops, func(c *client, _ H) {
		c.operator = true // a command fails when the subscriber that it has picked shuts down
		commands(c)
	})
}

// opener is the Open function of a structure.
type opener[H closable, O any] func(context.Context, copycat.CopyCat, string, ...O) (H, error)

// standIn returns what a command opens a copy of a structure on, and the context for that.
func (c *client) standIn(ctx context.Context, name string) (context.Context, *mirror.Node) {
	ctx, target := c.c.Operator(ctx, c.p.Index)
	return ctx, &mirror.Node{Dir: target, Name: name, ID: *copycat.NamedID(name), Timeout: commandTimeout, Keyring: c.ring}
}

// command returns the last row of the answer to a request. Like the CLI it asks a subscriber, and otherwise a
// copy. At random it behaves as if there were no subscriber.
func command[H closable, O any](ctx context.Context, c *client, name string, open opener[H, O], req inquiry.Request) (row inquiry.Row, err error) {
	ctx, node := c.standIn(ctx, name)
	node.Raise = req.Edit.Keep
	yield := func(r inquiry.Row) error { row = r; return nil }
	err = inquiry.ErrUnanswered
	if c.r.IntN(3) > 0 {
		subscribers := inquiry.Client{Dir: node.Dir, Ring: c.ring, Timeout: commandTimeout}
		if subscribers.At, err = nodestatus.Locate.Call(ctx, node.Dir, node.ID); err != nil {
			return row, err
		}
		if _, err = subscribers.Answer(ctx, req, yield); err != nil && !errors.Is(err, inquiry.ErrUnanswered) {
			return row, fmt.Errorf("%w: %w", copycat.ErrOutcomeUnknown, err) // a subscriber's error arrives as text
		}
	}
	if err == nil {
		return row, nil
	}
	h, err := open(ctx, node, name)
	if err != nil {
		return row, err
	}
	defer func() { _ = h.Close(context.WithoutCancel(ctx)) }() // a copy has nothing to settle
	_, err = node.Answer(ctx, req, yield)
	return row, err
}

func mapCommands(rs *registers) func(*client) {
	return func(c *client) {
		ask := func(ctx context.Context, req inquiry.Request) (inquiry.Row, error) {
			return command(ctx, c, "map", kv.Open[string], req)
		}
		rs.step(c, 2, func(ctx context.Context, key string, v int64) error {
			return errorOfEdit(ask(ctx, inquiry.Request{Op: inquiry.PutIf, Key: key, Value: fmt.Sprint(v)}))
		}, func(ctx context.Context, key string) (int64, error) {
			row, err := ask(ctx, inquiry.Request{Op: inquiry.Get, Key: key})
			if err != nil || row.Key == "" {
				return 0, err
			}
			return strconv.ParseInt(row.Value, 10, 64)
		})
		correctByHand(c, ask)
		if c.r.IntN(4) > 0 {
			return
		}
		prefix := fmt.Sprint("doomed/", c.unique(), "/")
		var row inquiry.Row
		for _, req := range []inquiry.Request{{Op: inquiry.Put, Key: prefix + "key", Value: "1"}, {Op: inquiry.DeletePrefix, Key: prefix}} {
			var err error
			if row, err = wait(c, fmt.Sprint(req.Op, " ", req.Key), func(ctx context.Context) (inquiry.Row, error) { return ask(ctx, req) }); err != nil {
				return
			}
		}
		if row.Number != 1 {
			c.violated("wrong count", "deleted %d keys with the prefix %s, want 1", row.Number, prefix)
		}
	}
}

func errorOfEdit(row inquiry.Row, err error) error {
	if err == nil && row.Refusal != 0 {
		return fmt.Errorf("refusal %d", row.Refusal)
	}
	return err
}

// correctByHand increments a key as get and put -if-revision do. The key has an expiry, which no put may drop unasked.
func correctByHand(c *client, ask func(context.Context, inquiry.Request) (inquiry.Row, error)) {
	const key = "corrected"
	send := func(req inquiry.Request) (inquiry.Row, error) {
		return wait(c, fmt.Sprint(req.Op, " ", key), func(ctx context.Context) (inquiry.Row, error) { return ask(ctx, req) })
	}
	floor := c.floor(key)
	old, err := send(inquiry.Request{Op: inquiry.Get, Key: key})
	if err != nil {
		return
	}
	count, _ := strconv.ParseInt(old.Value, 10, 64) // 0 for an absent key
	if c.counted(key, floor, count); count > 0 && old.Time.IsZero() {
		c.violated("lost expiry", "%s has none at revision %d", key, old.Number)
	}
	req := inquiry.Request{Op: inquiry.PutIf, Key: key, Value: fmt.Sprint(count + 1), Edit: inquiry.Edit{Compare: true, Revision: old.Number}}
	if count == 0 {
		req.TTL = 10_000 * time.Hour
	} else {
		req.Edit.Keep = c.r.IntN(3) > 0 // otherwise the put must be refused
	}
	c.increment(key, func() (int64, error) { return count + 1, errorOfEdit(send(req)) })
}

func (j *jobs) enqueue(c *client) {
	c.pause(second, 3*second)
	ask := func(what string, req inquiry.Request) (inquiry.Row, error) {
		return wait(c, what, func(ctx context.Context) (inquiry.Row, error) {
			return command(ctx, c, "queue", queue.Open[string], req)
		})
	}
	if _, err := ask("depth", inquiry.Request{Op: inquiry.Depth}); err == nil {
		c.progress() // the programs may keep a bounded queue full
	}
	v := c.unique()
	row, err := ask(fmt.Sprint("enqueue ", v), inquiry.Request{Op: inquiry.Enqueue, Value: fmt.Sprint(v)})
	if c.wrote(v, fmt.Sprint("queue item ", row.Number), err); err == nil {
		c.record(func() { j.put.set(v, true) })
	}
}

// showLeader expects a term that is no older than that of any leadership before the command.
func showLeader(c *client) {
	floor := c.floor("election")
	row, err := wait(c, "show leader", func(ctx context.Context) (inquiry.Row, error) {
		return command(ctx, c, "election", election.Open[string], inquiry.Request{Op: inquiry.Leader})
	})
	if err != nil {
		return
	}
	if c.progress(); row.Number != 0 && int64(row.Number) < floor {
		c.violated("stale leader", "term %d after %d", row.Number, floor)
	}
}

// runLocked competes for the lock as copycat lock does, which cannot hold an encrypted one.
func runLocked(c *client) {
	if c.ring != nil {
		c.progress()
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, time.Minute)
	defer cancel()
	ctx, node := c.standIn(ctx, "lock")
	node.Raise = true
	l, err := lock.Open(ctx, node, "lock")
	if err != nil {
		c.logf("%s opens a copy: %v", c.name, err)
		return
	}
	defer func() { _ = l.Close(context.WithoutCancel(ctx)) }() // a copy has nothing to settle
	lease, err := node.Lease(ctx, c.ttl())
	if err != nil {
		c.logf("%s opens a session: %v", c.name, err)
		return
	}
	defer lease.End(ctx)

	var keeper sync.WaitGroup
	defer keeper.Wait()
	lost, lose := context.WithCancelCause(ctx)
	defer lose(nil)
	keeper.Go(func() { lose(lease.Keep(lost, c.ttl()/3)) })
	_, err = node.Answer(lost, inquiry.Request{Op: inquiry.Hold, Number: lease.Session, TTL: -1}, func(row inquiry.Row) error {
		c.holds("lock", lost, row.Number, false)
		keeper.Go(func() { c.keep(lost); lose(nil) })
		return nil
	})
	c.logf("%s ends its hold: %v", c.name, err)
}
