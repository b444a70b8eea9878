package base

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/observe/metrics"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures"
)

// Handle is a Replica with its subscription. Only Open and Close name the structure in their errors;
// pass the others through Wrap.
type Handle[R any] struct{ handle }

// handle is all of a Handle that does not depend on R. Go compiles the methods of a generic type, and the generic types
// that they lead to, again in every package that names it. So only proposing is generic.
type handle struct {
	*Replica
	name         string
	node         *node.Handle  // of the subscription; zero for a mirror or a mock
	ended        chan struct{} // closed when supervise returns
	offering     offering
	required     atomic.Uint32              // a feature level that the structure is known to have
	blockedUntil atomic.Pointer[time.Time]  // TryUpgrade raises nothing before this time
	compacted    atomic.Pointer[compaction] // the latest one of this handle
	contents     *metrics.Contents          // that list it, or nil
	endBacklog   func()                     // withdraws it from the conditions, or is nil
}

// Open subscribes an empty machine to the named structure, which it creates if the name is new, and waits
// until the machine is current, or has the stored copy under copycat.AllowStale.
func Open[R any](ctx context.Context, cc copycat.CopyCat, cfg Config, m Machine[R]) (*Handle[R], error) {
	h := new(Handle[R])
	if err := h.open(ctx, cc, cfg, NewReplica(cfg.Format, m)); err != nil {
		return nil, err
	}
	return h, nil
}

func (h *handle) open(ctx context.Context, cc copycat.CopyCat, cfg Config, r *Replica) error {
	if err := CheckKey("name", cfg.Name); err != nil {
		return fmt.Errorf("%s: open: %w", cfg.Format.Kind, err)
	}
	h.Replica, h.name, h.ended = r, cfg.Name, make(chan struct{})
	err := checkLimitEarly(cc, cfg.Limit)
	if err != nil {
		return h.Wrap("open", err)
	}
	if h.sub, err = subscribe(ctx, cc, cfg, h.Replica); err != nil {
		return h.Wrap("open", explainDeletion(cc, cfg, err))
	}
	h.node = node.HandleOf(h.sub)
	h.startMeasuring(cc)
	h.supervision.arm(h.supervise)
	if _, mirrored := h.sub.(*mirror.Subscription); mirrored {
		h.ErrorsPending() // a mirror does not announce them
	}
	if _, own := h.sub.(*copycat.Subscription); own && copycat.IsStaleAllowed(ctx) {
		cfg.Level = copycat.LocalRead
	}
	if err = h.CheckLimit(cfg.Limit); err == nil {
		err = h.Read(ctx, []copycat.ReadLevel{cfg.Level}, func() {})
	}
	if err == nil {
		err = node.Label(h.node, shardset.Label(cfg.Name, cfg.Format.Kind.String())) // after the read, which has checked the kind
	}
	if err != nil {
		_ = h.Close(ctx) // finishes in the background if ctx has ended
		return h.Wrap("open", explainDeletion(cc, cfg, err))
	}
	return nil
}

// supervise ends the subscription when the replica stops, and stops the replica when the subscription ends.
// It starts with the first error, surplus or stop.
func (h *handle) supervise() {
	defer close(h.ended)
	defer h.stopMeasuring()
	defer h.offering.withdraw()
	defer h.startTrimming()()
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	for stopped := h.Done(); ; {
		select {
		case <-stopped:
			stopped = nil
			_ = h.sub.Unsubscribe(expired) // only starts it; the error channel closes at the end
		case err, open := <-h.sub.Errors():
			if !open {
				h.stop(structures.ErrClosed)
				return
			}
			if isFatal(err) {
				h.stop(err)
			}
		}
	}
}

// isFatal reports whether err means that the local copy must not be used any more. The node's health
// report covers the warnings.
func isFatal(err error) bool {
	if d, ok := errors.AsType[*copycat.DivergenceError](err); ok {
		return d.Own && len(d.Tied) == 0 // a tie does not say which copy is wrong
	}
	if _, ok := errors.AsType[*copycat.KeyError](err); ok {
		return true
	}
	for _, fatal := range []error{
		mirror.ErrLost, copycat.ErrDeleted, copycat.ErrRebuilt, copycat.ErrHistoryConflict, copycat.ErrStorageFailed,
	} {
		if errors.Is(err, fatal) {
			return true
		}
	}
	return false
}

// Subscription gives access to what Handle does not wrap, such as the position.
func (h *handle) Subscription() Subscription { return h.sub }

// Propose commits a command and returns the local machine's result. The command has had no effect unless
// the error is nil or matches structures.ErrOutcomeUnknown. If the error also matches copycat.ErrNoResult,
// the command is committed, typically inside a snapshot, and the state may tell its result.
func (h *Handle[R]) Propose(ctx context.Context, command Message) (R, error) {
	return h.result(h.propose(ctx, 0, V1, Limit{}, command))
}

// ProposeInSession is Propose for a command that commits in the given session or never. Zero means any.
func (h *Handle[R]) ProposeInSession(ctx context.Context, session copycat.SessionID, command Message) (R, error) {
	return h.result(h.propose(ctx, session, V1, Limit{}, command))
}

// ProposeAs is Propose for a command that needs a format version. The first one above the handle's own raises the
// structure's feature level, or fails with a *copycat.UpgradeError if a member is too old.
func (h *Handle[R]) ProposeAs(ctx context.Context, version byte, command Message) (R, error) {
	return h.result(h.propose(ctx, 0, version, Limit{}, command))
}

// ProposeWithin is ProposeAs for a command that may be as large as a limit allows.
func (h *Handle[R]) ProposeWithin(ctx context.Context, l Limit, version byte, command Message) (R, error) {
	return h.result(h.propose(ctx, 0, version, l, command))
}

// result returns what applyCommit has answered to a proposal.
func (h *Handle[R]) result(answer any, err error) (none R, _ error) {
	if err != nil {
		return none, err
	}
	if result, ok := answer.(*R); ok {
		return *result, nil
	}
	return none, fmt.Errorf("%w: %w", structures.ErrOutcomeUnknown, h.Err()) // the replica stopped before the command
}

func (h *handle) propose(ctx context.Context, session copycat.SessionID, version byte, l Limit, command Message) (answer any, err error) {
	data, err := h.format.In(version).commandWithin(l, command)
	if err == nil && version > h.format.Version { // an oversized command raises nothing
		err = h.requireForCommand(ctx, version, len(data))
	}
	if err != nil {
		return nil, err
	}
	select {
	case <-h.Done():
		return nil, h.Err()
	default:
	}
	ctx = contextFor(ctx, command)
	answer, err = h.sub.ProposeInSession(ctx, session, data)
	for session == 0 && isDropped(err) {
		answer, err = h.sub.Propose(ctx, data)
	}
	switch {
	case err == nil:
		return answer, nil
	case errors.Is(err, copycat.ErrNoResult):
		return nil, fmt.Errorf("%w: %w", structures.ErrOutcomeUnknown, err)
	case errors.Is(err, copycat.ErrProposalTooLarge):
		return nil, h.blameNode(fmt.Errorf("%w: %w", structures.ErrTooLarge, err))
	}
	return nil, err
}

// isDropped reports whether a proposal was discarded with no lasting cause, as when its session expired.
// It can be proposed again. A refusal, or the end of the context, is wrapped with its cause.
func isDropped(err error) bool {
	p, ok := errors.AsType[*copycat.ProposalError](err)
	return ok && (p.Err == copycat.ErrNeverCommitted || p.Err == copycat.ErrProposalExpired)
}

// Sync waits until the local state satisfies all levels. None means linearizable.
func (h *handle) Sync(ctx context.Context, levels []copycat.ReadLevel) error {
	if len(levels) == 0 {
		levels = []copycat.ReadLevel{copycat.Linearizable}
	}
	for _, level := range levels {
		if err := h.sub.Read(ctx, level); err != nil {
			return cmp.Or(h.Err(), err)
		}
	}
	return nil
}

// Read is Sync followed by ViewContext.
func (h *handle) Read(ctx context.Context, levels []copycat.ReadLevel, read func()) error {
	if err := h.Sync(ctx, levels); err != nil {
		return err
	}
	return h.ViewContext(ctx, read)
}

// ReadDelay returns how long the local replica hides a committed command.
func (h *handle) ReadDelay() time.Duration {
	return node.ReadDelay(h.node, copycat.NamedID(h.name))
}

// LogTime estimates the present log time without a round trip, and reports whether this node knows a leader.
func (h *handle) LogTime(ctx context.Context) (now time.Time, hasLeader bool) {
	return node.LogTime(ctx, h.node, copycat.NamedID(h.name))
}

// Wrap adds the structure and the operation to err. It returns nil for nil.
func (h *handle) Wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %q: %s: %w", h.format.Kind, h.name, op, err)
}

// KeepPace waits until the standby site has all that a structure has committed, unless that site is down or stalled.
func (h *handle) KeepPace(ctx context.Context, name string) error {
	return node.KeepPace(ctx, h.node, *copycat.NamedID(name))
}
