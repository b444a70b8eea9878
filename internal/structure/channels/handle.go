package channels

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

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
}

// Handles owns the goroutines of a node's handles. The zero value is ready.
type Handles struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// Start serves the channels of sub, whose state machine is c.Machine, until sub ends.
func (hs *Handles) Start(cfg Config, c *Copy, sub *raftgroup.Subscription) (*Handle, error) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.closed {
		return nil, api.ErrClosed
	}
	h := &Handle{Copy: c, cfg: cfg, sub: sub, errs: newErrorQueue(), closed: make(chan struct{})}
	hs.running.Go(h.serve)
	return h, nil
}

// Close waits until the goroutines have ended. The node's subscriptions must have ended.
func (hs *Handles) Close() {
	hs.mu.Lock()
	hs.closed = true
	hs.mu.Unlock()
	hs.running.Wait()
}

// Handle is a subscription with its three channels. It is safe for concurrent use.
type Handle struct {
	*Copy
	cfg         Config
	sub         *raftgroup.Subscription
	mayHaveSent atomic.Bool // the program has asked for the propose channel
	errs        *errorQueue
	closed      chan struct{} // closed after the commit channel
	logSurplus  sync.Once
	leaving     unsubscribeCalls
}

// serve passes errors on, and closes the commit channel and then the error channel.
func (h *Handle) serve() {
	defer context.AfterFunc(h.cfg.Node, h.stop)()
	h.errs.collect(h.sub, h.translate)
	h.close()
	close(h.closed)
	h.errs.collectRest(h.sub, h.translate)
	unread := h.errs.finish(h.cfg.Node.Done())
	if len(unread) > 0 {
		h.cfg.Log.Warn("a subscription has ended with unread errors", "structure", h.cfg.Structure.String(), "count", len(unread))
	}
	h.sub.CloseErrors(h.errs.out, unread)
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
	if !h.mayHaveSent.Load() {
		h.mayHaveSent.Store(true)
	}
	return h.sub.Propose()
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
	if h.mayHaveSent.Load() {
		h.sub.Flush(ctx) // if ctx ends, the subscription refuses the change
	}
	_, err := h.sub.ProposeCopy(ctx, 0, change)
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
