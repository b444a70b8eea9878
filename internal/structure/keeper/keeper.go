// Package keeper implements copycat.KeepOpen, which has the contract.
//
// An Opening records the subscriptions of one call of the program's open function, and ends when one of them does.
// A Keeper publishes the handle of one Opening at a time. Its goroutine releases an Opening that has ended, and
// makes the next one if the structure was replaced, or a durable state machine has failed.
package keeper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/fault/quorum"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// The pause before each attempt to reopen doubles from firstPause to lastPause.
	firstPause = 25 * time.Millisecond
	lastPause  = 2 * time.Second
	// closePatience bounds the Close of a handle that nobody waits for, and the wait for unread channels.
	closePatience = 5 * time.Second
	// reopenPatience is how long a reopening may take before it counts as having no quorum.
	reopenPatience = 5 * time.Second
)

// Config connects a Keeper with its node and its program.
type Config[H any] struct {
	Node    context.Context // ends when the node shuts down
	Log     *slog.Logger
	Explain func(error) error // adds the names of structures
	// Stuck reports a reopening that takes long, until the returned function is called.
	Stuck func(s id.Structure, cause func() error) (resolved func())
	// Open must pass each of its subscriptions to the Opening's Record.
	Open func(context.Context, *Opening) (H, error)
}

// Keeper holds the current handle. It is safe for concurrent use.
type Keeper[H any] struct {
	cfg  Config[H]
	life context.Context // the parent of all openings; ends with the node, with Close, or with a permanent error
	stop context.CancelCauseFunc

	current atomic.Pointer[opened[H]]
	overdue quorum.Signal // a reopening has lasted for reopenPatience

	done     chan struct{} // closed when run returns
	closeErr error         // of the last handle; set before done closes

	mu      sync.Mutex
	failure error           // of the last attempt to reopen; nil once one has succeeded
	closing context.Context // of the first call of Close
}

// opened is an Opening whose open function has succeeded.
type opened[H any] struct {
	*Opening
	handle   H
	replaced chan struct{} // closed when the next one is published
}

type followNodeKey struct{}

func (k *Keeper[H]) followNode() {
	if k.cfg.Node.Err() != nil {
		k.stop(api.ErrClosed)
	}
}

// FollowNode ends ctx now if it is a keeper's, and the node has shut down. The keeper does that in another goroutine,
// which the end of a handle can overtake.
func FollowNode(ctx context.Context) {
	if follow, ok := ctx.Value(followNodeKey{}).(func()); ok {
		follow()
	}
}

// Start opens the first handle. ctx bounds only that, but passes its values on to every opening.
func Start[H any](ctx context.Context, cfg Config[H]) (*Keeper[H], error) {
	k := &Keeper[H]{cfg: cfg, done: make(chan struct{})}
	k.life, k.stop = context.WithCancelCause(context.WithValue(context.WithoutCancel(ctx), followNodeKey{}, k.followNode))
	leaveNode := context.AfterFunc(cfg.Node, k.followNode)
	leaveCaller := context.AfterFunc(ctx, func() { k.stop(ctx.Err()) })
	first, err := k.openFirst(ctx)
	if interrupted := !leaveCaller(); interrupted {
		if err == nil {
			_ = k.release(ctx, first) // it finishes in the background
		}
		err = withCause(ctx.Err(), err)
	}
	if err != nil {
		leaveNode()
		k.stop(err)
		return nil, err
	}
	k.current.Store(first)
	go func() {
		defer close(k.done)
		defer leaveNode()
		k.closeErr = k.run(first)
	}()
	return k, nil
}

// openFirst tries again only if a rebuild has interrupted open. The caller can deal with any other error.
func (k *Keeper[H]) openFirst(ctx context.Context) (*opened[H], error) {
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		o, err := k.attempt(false)
		rebuilt := IsReplacement(err) && !errors.Is(err, api.ErrDeleted)
		if !rebuilt || pace.Sleep(k.life, pause) != nil {
			return o, err
		}
	}
}

// attempt calls open once. After an error it has released all that open subscribed to.
func (k *Keeper[H]) attempt(reopen bool) (*opened[H], error) {
	o := &opened[H]{Opening: &Opening{reopen: reopen}, replaced: make(chan struct{})}
	o.ctx, o.end = context.WithCancelCause(context.WithValue(k.life, openingKey{}, o.Opening))
	err := guard("open", func() (err error) {
		o.handle, err = k.cfg.Open(o.ctx, o.Opening)
		return err
	})
	interruption := context.Cause(o.ctx)
	subscribed := o.seal()
	if err != nil {
		if interruption != nil && errors.Is(err, context.Canceled) {
			err = interruption
		}
		o.end(err)
		ctx, cancel := k.releaseContext()
		defer cancel()
		_ = o.unsubscribe(ctx) // err says more
		return nil, err
	}
	if !subscribed {
		err = fault.Config("KeepOpen: open has not subscribed to anything through the CopyCat that it was given")
	} else if reopen {
		err = o.catchUp()
	}
	if cause := context.Cause(o.ctx); err == nil && reopen && isTemporary(cause) {
		err = cause
	}
	if err != nil {
		o.end(err)
		k.discard(o)
		return nil, err
	}
	return o, nil
}

// run replaces each opening that ends, until the keeper stops. It returns the error of closing the last one.
func (k *Keeper[H]) run(o *opened[H]) error {
	for {
		<-o.ctx.Done()
		cause := context.Cause(o.ctx)
		if !isTemporary(cause) {
			k.stop(cause)
		}
		if k.life.Err() != nil {
			ctx, cancel := k.closeContext()
			defer cancel()
			return k.release(ctx, o)
		}
		next := k.reopen(o, cause)
		if next == nil {
			return nil
		}
		k.current.Store(next)
		close(o.replaced)
		o = next
	}
}

// reopen releases old and returns its successor, or nil if the keeper stops first.
func (k *Keeper[H]) reopen(old *opened[H], cause error) *opened[H] {
	k.cfg.Log.Info("reopening a handle", "cause", forOperators(cause))
	defer k.setFailure(nil)
	defer k.watchReopening(old)()
	k.discard(old)
	for pause := firstPause; pace.Sleep(k.life, pause) == nil; pause = min(2*pause, lastPause) {
		next, err := k.attempt(true)
		if err == nil {
			return next
		}
		k.setFailure(err)
	}
	return nil
}

// watchReopening reports a reopening that takes long, to the log, to the node's health and to callers that require a quorum.
func (k *Keeper[H]) watchReopening(old *opened[H]) (stop func()) {
	fired := make(chan struct{})
	var resolved func() // set before fired closes
	timer := time.AfterFunc(reopenPatience, func() {
		defer close(fired)
		k.overdue.Set(true)
		cause := func() error { return forOperators(k.lastCause(old)) }
		resolved = k.cfg.Stuck(old.endedStructure(), cause)
		k.cfg.Log.Warn("a handle is not open again yet, and calls wait for it", "cause", cause())
	})
	return func() {
		if !timer.Stop() {
			<-fired
			k.overdue.Set(false)
			resolved()
		}
	}
}

// forOperators leaves out what a failed Durable has said, which may show encrypted data. The engine reports what is safe.
func forOperators(cause error) error {
	if errors.Is(cause, errResumable) {
		return fmt.Errorf("%w; the node's log has the error", api.ErrStateMachine)
	}
	return cause
}

func (k *Keeper[H]) setFailure(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.failure = err
}

// lastCause says why an opening that has ended has no successor yet.
func (k *Keeper[H]) lastCause(o *opened[H]) error {
	k.mu.Lock()
	failure := k.failure
	k.mu.Unlock()
	cause := context.Cause(o.ctx)
	if failure != nil {
		cause = fmt.Errorf("%w; last attempt: %w", cause, failure)
	}
	return k.cfg.Explain(cause)
}

// releaseContext ends when the keeper stops. It has none of the caller's values, such as RequireQuorum.
func (k *Keeper[H]) releaseContext() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	leave := context.AfterFunc(k.life, cancel)
	return ctx, func() {
		leave()
		cancel()
	}
}

// closeContext bounds the release of the last opening.
func (k *Keeper[H]) closeContext() (context.Context, context.CancelFunc) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closing != nil {
		return context.WithCancel(k.closing)
	}
	return context.WithTimeout(context.Background(), closePatience)
}

// discard releases an opening that has ended while the keeper goes on.
func (k *Keeper[H]) discard(o *opened[H]) {
	ctx, cancel := k.releaseContext()
	defer cancel()
	brief, cancelBrief := context.WithTimeout(ctx, closePatience)
	defer cancelBrief()
	o.awaitStopped(brief)
	if err := errors.Join(closeHandle(brief, o.handle), o.unsubscribe(ctx)); err != nil && ctx.Err() == nil {
		k.cfg.Log.Warn("a replaced handle did not close cleanly", "cause", err)
	}
}

// release closes the last opening.
func (k *Keeper[H]) release(ctx context.Context, o *opened[H]) error {
	o.end(api.ErrClosed)
	closeErr := closeHandle(ctx, o.handle)
	if err := o.unsubscribe(ctx); closeErr == nil {
		return err
	}
	return closeErr
}

// Get implements copycat.Keeper.Get.
func (k *Keeper[H]) Get(ctx context.Context) (H, error) {
	for {
		o := k.current.Load()
		if o.ctx.Err() == nil {
			o.use()
			return o.handle, nil
		}
		if err := k.awaitSuccessor(ctx, o); err != nil {
			var none H
			return none, err
		}
	}
}

func (k *Keeper[H]) awaitSuccessor(ctx context.Context, o *opened[H]) error {
	if cause := context.Cause(o.ctx); !isTemporary(cause) {
		return k.cfg.Explain(cause)
	}
	ctx, stop := k.overdue.Guard(ctx)
	defer stop()
	select {
	case <-o.replaced:
	case <-k.life.Done():
	case <-ctx.Done():
	}
	switch {
	case k.life.Err() != nil:
		return k.cfg.Explain(context.Cause(k.life))
	case k.current.Load() != o:
		return nil
	}
	return fmt.Errorf("the handle is being reopened: %w", withCause(ctx.Err(), k.lastCause(o)))
}

// Close implements copycat.Keeper.Close.
func (k *Keeper[H]) Close(ctx context.Context) error {
	k.mu.Lock()
	if k.closing == nil {
		k.closing = ctx
	}
	k.mu.Unlock()
	k.stop(api.ErrClosed)
	select {
	case <-k.done:
		return k.closeErr
	case <-ctx.Done():
		return fmt.Errorf("close the handle: %w", ctx.Err())
	}
}

// closeHandle calls the handle's Close method, if it has one.
func closeHandle[H any](ctx context.Context, handle H) error {
	return guard("Close", func() error {
		switch h := any(handle).(type) {
		case interface{ Close(context.Context) error }:
			return h.Close(ctx)
		case io.Closer:
			return h.Close()
		case interface{ Close() }:
			h.Close()
		}
		return nil
	})
}

// guard turns a panic of the program's code into an error, since it may run on the keeper's goroutine.
func guard(name string, f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("KeepOpen: %s has panicked: %v\n%s", name, p, debug.Stack())
		}
	}()
	return f()
}

// withCause returns an error that matches both. cause may be nil.
func withCause(err, cause error) error {
	if cause == nil || errors.Is(err, cause) {
		return err
	}
	return fmt.Errorf("%w: %w", err, cause)
}
