package lease

import (
	"context"
	"errors"
	"sync"
	"time"
)

// settlePatience is how long a loop waits for a release. After that the release continues in the background.
const settlePatience = 3 * time.Second

// Context returns a context that ends with the lease. Its cause is the lease's Err.
func (l *Lease) Context() context.Context { return leaseContext{l.ctx, l} }

// leaseContext notices a loss whenever it is asked, as the lease does.
type leaseContext struct {
	context.Context
	lease *Lease
}

func (c leaseContext) Done() <-chan struct{} { return c.lease.Done() }

func (c leaseContext) Err() error {
	c.lease.refresh()
	return c.Context.Err()
}

// releaseContext is the context of a lease's release. It never ends. Propose does not say when it has queued a
// command, but it then begins to wait, and asks for Done.
type releaseContext struct {
	context.Context
	marking  sync.Once
	proposed chan struct{}
}

func (c *releaseContext) Done() <-chan struct{} {
	c.markProposed()
	return nil
}

func (c *releaseContext) markProposed() { c.marking.Do(func() { close(c.proposed) }) }

// During returns a child of ctx that also ends with the lease. The caller must call cancel.
func (l *Lease) During(ctx context.Context) (_ context.Context, cancel func()) {
	ctx, end := context.WithCancelCause(ctx)
	if err := l.Err(); err != nil {
		end(err)
	}
	stop := context.AfterFunc(l.ctx, func() { end(l.Err()) })
	return ctx, func() { stop(); end(nil) }
}

// Settling returns the context for a release that follows work under ctx, which may have ended.
func Settling(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), settlePatience)
}

// outlast calls wait for an operation that has ended leases with cause. That also ends ctx if it is derived from one of
// them, although the caller has not given up. outlast then waits again as for settling, but not beyond ctx's deadline.
func outlast(ctx context.Context, cause error, wait func(context.Context) error) error {
	err := wait(ctx)
	if err == nil || !errors.Is(context.Cause(ctx), cause) {
		return err
	}
	settling, cancel := Settling(ctx)
	defer cancel()
	if deadline, ok := ctx.Deadline(); ok {
		settling, cancel = context.WithDeadline(settling, deadline)
		defer cancel()
	}
	return wait(settling)
}
