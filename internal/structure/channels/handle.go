package channels

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Config connects a Handle with its node.
type Config struct {
	Structure id.Structure
	Node      context.Context // ends when the node shuts down
	Log       *slog.Logger
	Explain   func(error) error // adds the names of structures
	Window    int64             // bounds the bytes of refused changes whose errors are unread
}

// Handles owns the goroutines of a node's handles. The zero value is ready.
type Handles struct {
	mu      sync.Mutex
	closed  bool
	blocked map[*Handle]error // by an unread error
	running sync.WaitGroup
}

// Start serves the channels of sub, whose state machine is c.Machine, until sub ends.
func (hs *Handles) Start(cfg Config, c *Copy, sub *raftgroup.Subscription) (*Handle, error) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.closed {
		return nil, api.ErrClosed
	}
	errs := newErrorQueue(cfg.Window)
	h := &Handle{Copy: c, cfg: cfg, sub: sub, errs: errs, pump: newPump(sub, errs.refused), closed: make(chan struct{})}
	hs.running.Go(h.serveProposals)
	hs.running.Go(func() { h.serveErrors(func(unread error) { hs.noteBlocked(h, unread) }) })
	return h, nil
}

func (hs *Handles) noteBlocked(h *Handle, unread error) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	switch {
	case unread == nil:
		delete(hs.blocked, h)
	case hs.blocked == nil:
		hs.blocked = map[*Handle]error{h: unread}
	default:
		hs.blocked[h] = unread
	}
}

// AddObstacles adds the handles whose own queue of errors blocks their propose channel. The engine cannot see those.
func (hs *Handles) AddObstacles(o *api.SubscriptionObstacles) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for h, unread := range hs.blocked {
		if o.UnreadErrors == nil {
			o.UnreadErrors = make(map[id.Structure]error)
		}
		o.UnreadErrors[h.cfg.Structure] = fmt.Errorf("proposals wait until Channels.Errors is read, which has: %w", unread)
	}
}

// Close waits until all channels are closed. The node's subscriptions must have ended.
func (hs *Handles) Close() {
	hs.mu.Lock()
	hs.closed = true
	hs.mu.Unlock()
	hs.running.Wait()
}

// Handle is a subscription with its three channels. It is safe for concurrent use.
type Handle struct {
	*Copy
	cfg        Config
	sub        *raftgroup.Subscription
	pump       *pump
	errs       *errorQueue
	closed     chan struct{} // closed after the commit channel
	logSurplus sync.Once
	leaving    unsubscribeCalls
}

func (h *Handle) serveProposals() {
	defer context.AfterFunc(h.cfg.Node, h.stop)()
	h.pump.run()
	<-h.sub.Done()
	h.close()
	close(h.closed)
	h.pump.drain(lastChanges) // senders stop when they see the commit channel closed, so this comes after
	close(h.errs.refused)
}

func (h *Handle) serveErrors(blocked func(error)) {
	h.errs.collect(h.sub, h.translate, blocked)
	blocked(nil)
	if n := h.errs.finish(h.cfg.Node.Done()); n > 0 {
		h.cfg.Log.Warn("a subscription has ended with unread errors", "structure", h.cfg.Structure.String(), "count", n)
	}
}

// translate restates an error about the state machine for a program that has none. Nil drops the error.
func (h *Handle) translate(err error) error {
	if own, ok := errors.AsType[providerError](err); ok {
		return h.named(own.error)
	}
	switch {
	case errors.Is(err, errIncomplete):
		return nil // an effect of the end, which has its own cause
	case errors.Is(err, errNotLoaded):
		return h.named(fmt.Errorf("%w: %w", api.ErrSlowConsumer, errNotLoaded))
	case !errors.Is(err, api.ErrSlowConsumer):
		return err
	case h.providing.Load():
		return h.named(api.ErrProviderSlow)
	}
	p := h.Progress()
	if p.Confirmed == p.Sent {
		return err // the program has caught up since, or the disk is slow
	}
	slow := fmt.Errorf("%w: receive from Commits, and call Applied once for each receive (%d unread, %d received and not confirmed)",
		api.ErrSlowConsumer, p.Sent-p.Received, p.Received-p.Confirmed)
	if errors.Is(err, fault.ErrCallerWaits) {
		slow = fmt.Errorf("%w; %w", slow, fault.ErrCallerWaits)
	}
	err = h.named(slow)
	h.cfg.Log.Warn("a subscription waits for its reader", "error", err)
	return err
}

func (h *Handle) named(err error) error {
	return h.cfg.Explain(fmt.Errorf("structure %s: %w", h.cfg.Structure, err))
}

// AwaitLevel is raftgroup.Subscription.AwaitLevel, but returns at the first delivery, which shows that the structure
// has the level. A subscription that ends after that would wait for a reader that has not started.
func (h *Handle) AwaitLevel(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.unused, cancel)()
	if err := h.sub.AwaitLevel(ctx); h.unused.Err() == nil {
		return err
	}
	return nil
}

// Proposals implements copycat.Channels.Proposals.
func (h *Handle) Proposals() chan<- []byte {
	if !h.pump.used.Load() {
		h.pump.used.Store(true)
	}
	return h.pump.proposals
}

// Errors implements copycat.Channels.Errors.
func (h *Handle) Errors() <-chan error { return h.errs.out }

// Applied implements copycat.Channels.Applied.
func (h *Handle) Applied() {
	if h.confirm() {
		return
	}
	err := h.named(ErrSurplusApplied)
	h.errs.warn(err)
	h.logSurplus.Do(func() { h.cfg.Log.Error("a subscriber confirms more than it receives", "error", err) })
}

// Propose implements copycat.Channels.Propose.
func (h *Handle) Propose(ctx context.Context, change []byte) error {
	ctx, stop := h.sub.QuorumContext(ctx)
	defer stop()
	h.pump.flush(ctx) // if ctx ends, the subscription refuses the change
	_, err := h.sub.ProposeAndWait(ctx, bytes.Clone(change))
	// Without a cause, the error means that the change came inside a snapshot, and Restore has returned.
	if err != nil && err != api.ErrNoResult { //nolint:errorlint // see above
		return err
	}
	if err := h.CheckComplete(); err != nil {
		return fmt.Errorf("%w: %w", api.ErrNoResult, err)
	}
	return nil
}

// CheckComplete returns an error if the copy lacks changes that the subscription counts as applied. It must follow
// each successful wait for the subscription.
func (h *Handle) CheckComplete() error {
	if !h.incomplete.Load() {
		return nil
	}
	cause := api.ErrClosed
	if e := h.sub.EndSignal().Load(); e != nil {
		cause = e.Cause
	}
	return h.named(fmt.Errorf("%w: %w", errIncomplete, cause))
}
