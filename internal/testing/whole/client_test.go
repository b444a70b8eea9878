package whole

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// slowCall is the longest that a call may take during maintenance.
const slowCall = 5 * second

// client is one goroutine of a workload or of the operator, on one process.
type client struct {
	*world
	p    *virtual.Process
	name string
	r    *rand.Rand
	ctx  context.Context

	operator   bool // its calls may fail during maintenance
	progressed atomic.Int64
	handle     *handleState
	opening    atomic.Pointer[copycat.CopyCat] // the argument of open, while a keeper calls that
}

// handleState is shared by the loops that use one handle.
type handleState struct {
	stopped atomic.Bool // for a documented reason, so it must be opened again
	last    atomic.Pointer[error]
}

func (w *world) client(ctx context.Context, p *virtual.Process, name string) *client {
	name = p.Name + "/" + name
	return &client{world: w, p: p, name: name, r: w.rand("client " + name), ctx: ctx, handle: new(handleState)}
}

// anyClient returns a client on a running process. It waits for one.
func (w *world) anyClient(r *rand.Rand, name string) *client {
	for ; ; time.Sleep(second) {
		if running := w.c.Running(); len(running) > 0 {
			c := w.client(w.t.Context(), virtual.Pick(r, running...), name)
			c.r, c.operator = r, true
			return c
		}
	}
}

// node returns the node as the workloads use it.
func (c *client) node() copycat.CopyCat {
	if c.ring == nil {
		return c.unkeyedNode()
	}
	cc, err := copycat.Encrypted(c.unkeyedNode(), c.ringOf(c.p.Index))
	if err != nil {
		c.fail("keyring", "%v", err)
	}
	return cc
}

// unkeyedNode is node without the keyring.
func (c *client) unkeyedNode() copycat.CopyCat {
	if watched := c.opening.Load(); watched != nil {
		return *watched
	}
	return c.p.Node
}

// unique returns a number above all earlier ones.
func (w *world) unique() int64 { return w.serial.Add(1) }

func (c *client) progress() { c.progressed.Store(time.Now().UnixNano()) }

func (c *client) pause(lo, hi time.Duration) bool {
	return virtual.Sleep(c.ctx, virtual.Between(c.r, lo, hi))
}

// violated fails the test, unless the process has crashed: what it sees then does not count.
func (c *client) violated(kind, format string, args ...any) {
	if !c.void() {
		c.fail(kind, "%s: %s", c.name, fmt.Sprintf(format, args...))
	}
}

var errCrashed = fmt.Errorf("the process has crashed: %w", copycat.ErrOutcomeUnknown)

func is(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

func unknown(err error) bool { return errors.Is(err, copycat.ErrOutcomeUnknown) }

// call makes a call that needs nothing but the cluster. During maintenance it must be quick, and fail only with
// one of the answers.
func call[T any](c *client, what string, f func(context.Context) (T, error), answers ...error) (T, error) {
	began := time.Now()
	result, err := wait(c, what, f)
	if c.mode == maintenance && !c.operator && c.ctx.Err() == nil {
		if err != nil && !is(err, answers...) {
			c.violated("error during maintenance", "%s: %v", what, err)
		} else if took := time.Since(began); took > slowCall {
			c.violated("slow call during maintenance", "%s took %v", what, took)
		}
	}
	return result, err
}

// do is call without a result.
func (c *client) do(what string, f func(context.Context) error, answers ...error) error {
	_, err := call(c, what, func(ctx context.Context) (struct{}, error) { return struct{}{}, f(ctx) }, answers...)
	return err
}

// finish is do for a release or a Close, which a program also calls after its context has ended.
func (c *client) finish(what string, f func(context.Context) error, answers ...error) error {
	return c.do(what, func(ctx context.Context) error {
		deadline, _ := ctx.Deadline()
		ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
		defer cancel()
		return f(ctx)
	}, answers...)
}

// wait makes a call that may wait for other clients. Like every call, it must end with its context.
func wait[T any](c *client, what string, f func(context.Context) (T, error)) (T, error) {
	limit := 15 * second
	if c.calm.Load() {
		limit = 40 * second
	} else if c.on["hasty"] && c.r.IntN(4) == 0 {
		limit = virtual.Between(c.r, 0, virtual.Pick(c.r, 50*ms, 300*ms, 2*second))
	}
	ctx, cancel := context.WithTimeout(c.ctx, limit)
	defer cancel()
	if c.on["require-quorum"] && c.r.IntN(2) == 0 {
		ctx = copycat.RequireQuorum(ctx)
	}
	overdue := time.AfterFunc(limit+3*second, func() {
		c.fail("ignored deadline of "+strings.Fields(what)[0], "%s: %s has not returned after %v", c.name, what, limit)
		c.logf("%s", virtual.Stacks())
	})
	defer overdue.Stop()
	began := time.Now()
	result, err := f(ctx)
	if c.void() {
		return result, errCrashed
	}
	c.logf("%s %s (%v of %v): %v", c.name, what, time.Since(began).Round(ms), limit.Round(ms), err)
	c.note(err)
	return result, err
}

// note looks at any error.
func (c *client) note(err error) {
	if err == nil {
		return
	}
	c.handle.last.Store(&err)
	if is(err, copycat.ErrClosed, copycat.ErrDeleted, copycat.ErrStorageFailed, copycat.ErrLeaving) {
		c.handle.stopped.Store(true)
	}
	if is(err, copycat.ErrKeyMissing) {
		c.handle.stopped.Store(true)
		if !c.mayLackKey(c.p.Index) {
			c.violated("missing key", "%v", err)
		}
	}
	if is(err, copycat.ErrDiverged, copycat.ErrHistoryConflict, copycat.ErrRebuilt, copycat.ErrTampered, copycat.ErrStateMachine,
		sharded.ErrInconsistent, sharded.ErrBadCursor, kv.ErrCompacted) {
		c.violated("impossible error", "%v", err)
		c.handle.stopped.Store(true)
	}
}

// ended takes the error that ends a watch or a similar long call.
func (c *client) ended(what string, err error) {
	c.logf("%s %s ends: %v", c.name, what, err)
	if c.note(err); c.mode == maintenance && c.ctx.Err() == nil {
		c.violated("error during maintenance", "%s: %v", what, err)
	}
}

func (c *client) lastError() error {
	if err := c.handle.last.Load(); err != nil {
		return *err
	}
	return nil
}

type closable interface{ Close(context.Context) error }

type closer interface {
	comparable
	closable
}

// use keeps a handle open until the client's context ends, and repeats each of the loops on it, in goroutines
// of their own. Every loop must report progress after the faults.
//
// open runs under copycat.KeepOpen, so it must subscribe through c.node or c.unkeyedNode. The keeper deals with
// deletions and replacements. After any other end, use begins again with a new keeper.
func use[H closer](c *client, open func(context.Context) (H, error), loops ...func(*client, H)) {
	parts := make([]*client, len(loops))
	for i := range parts {
		parts[i] = c.client(c.ctx, c.p, fmt.Sprint(strings.TrimPrefix(c.name, c.p.Name+"/"), ".", i))
		parts[i].handle = c.handle
		defer c.loops.add(parts[i])()
	}
	watched := func(ctx context.Context, cc copycat.CopyCat) (H, error) {
		c.opening.Store(&cc)
		defer c.opening.CompareAndSwap(&cc, nil)
		return open(ctx)
	}
	for c.pause(10*ms, second) {
		kept, err := wait(c, "open", func(ctx context.Context) (*copycat.Keeper[H], error) {
			if c.on["allow-stale"] && c.r.IntN(2) == 0 {
				ctx = copycat.AllowStale(ctx)
			}
			return copycat.KeepOpen(ctx, c.p.Node, watched)
		})
		if is(err, copycat.ErrConfig) {
			c.violated("misuse of KeepOpen", "%v", err)
		}
		if err == nil {
			useKept(c, kept, parts, loops)
			continue
		}
		if c.mode == maintenance && c.ctx.Err() == nil {
			c.violated("error during maintenance", "open: %v", err)
		}
		if kept != nil { // the process has crashed
			_ = c.finish("close", kept.Close)
		}
	}
}

// useKept runs the loops on each of the keeper's handles in turn, and closes the keeper.
func useKept[H closer](c *client, kept *copycat.Keeper[H], parts []*client, loops []func(*client, H)) {
	expired, expire := context.WithCancel(c.ctx)
	expire()
	isReplaced := func(h H) bool {
		now, err := kept.Get(expired)
		reopening := is(err, context.Canceled)
		return reopening || (err == nil && now != h)
	}
	for {
		h, err := kept.Get(c.ctx)
		if err != nil {
			c.logf("%s has no handle: %v", c.name, err)
			_ = c.finish("close", kept.Close)
			return
		}
		c.handle.stopped.Store(false)
		ctx, cancel := context.WithCancel(c.ctx)
		var running sync.WaitGroup
		for i, loop := range loops {
			parts[i].ctx = ctx
			running.Go(func() {
				for parts[i].pause(10*ms, 1500*ms) {
					loop(parts[i], h)
				}
			})
		}
		for virtual.Sleep(ctx, second) && !c.handle.stopped.Load() && !isReplaced(h) {
			if c.on["reopen"] && !c.calm.Load() && c.r.IntN(20) == 0 {
				break
			}
		}
		if isReplaced(h) {
			cancel()
			running.Wait()
			continue
		}
		if c.r.IntN(2) == 0 || c.mode == maintenance || c.ending.Load() { // otherwise Close meets pending calls
			cancel()
			running.Wait()
		}
		if c.ending.Load() {
			ownsNothing(c, h)
		}
		_ = c.finish("close", kept.Close)
		cancel()
		running.Wait()
		return
	}
}

// inspect opens a handle for an audit.
func inspect[H closer](c *client, open func(context.Context) (H, error), f func(H)) {
	if h, ok := must(c, "open", open); ok {
		f(h)
		_ = c.finish("close", h.Close)
	}
}

// must makes a call that may fail only while there are faults.
func must[T any](c *client, what string, f func(context.Context) (T, error)) (T, bool) {
	result, err := wait(c, what, f)
	if err != nil && c.ending.Load() && c.ctx.Err() == nil {
		c.violated("audit", "%s: %v", what, err)
	}
	return result, err == nil
}
