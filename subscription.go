package copycat

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat/internal/fault/quorum"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/structure/channels"
	"github.com/copycat-replication/copycat/internal/structure/keeper"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// SubscribeOption configures SubscribeWith and SubscribeToDataStructureWith.
type SubscribeOption func(*subscribeRequest) error

// subscribeRequest carries the arguments of SubscribeWith through CopyCat.Subscribe, so that they also
// pass through a caller's wrapper of that interface.
type subscribeRequest struct {
	StateMachine
	ctx         context.Context
	config      engine.SubscriptionConfig
	allocation  []AllocationOption
	feed        *feedBinding
	forChannels bool
	receiver    CopyCat // nil until the request has arrived there, not wrapped in another state machine
}

// Capture is called only if a wrapper of CopyCat has hidden the request from the node. Without its keyring,
// the subscription must then produce no base. Channels are refused, and must leave no base or snapshot behind.
func (r subscribeRequest) Capture() (func(io.Writer) error, error) {
	if r.forChannels {
		return nil, errChannelsHidden
	}
	if r.config.Keyring != nil {
		return nil, errKeyringHidden
	}
	return r.StateMachine.Capture()
}

// WithAllocation sets the options of the structure if this call creates it. An existing one keeps its own.
func WithAllocation(opts ...AllocationOption) SubscribeOption {
	return func(r *subscribeRequest) error {
		r.allocation = append(r.allocation, opts...)
		return nil
	}
}

// SubscribeWith is CopyCat.Subscribe with a context and options. ctx bounds the call, not the subscription.
//
// Log time, timers and sessions need a feature level. SubscribeWith waits until the structure has it, and Subscribe does not.
func SubscribeWith(ctx context.Context, cc CopyCat, id *ID, machine StateMachine, opts ...SubscribeOption) (*Subscription, error) {
	if machine == nil {
		return nil, fmt.Errorf("structure %s: %w", id, ErrNoProvider)
	}
	req := newSubscribeRequest(ctx, machine)
	if err := req.configure(opts); err != nil {
		return nil, fmt.Errorf("structure %s: %w", id, err)
	}
	if req.feed != nil {
		return req.feed.bind(func() (*Subscription, error) { return req.subscribe(cc, id) })
	}
	return req.subscribe(cc, id)
}

// configure applies the options, and checks that the request may go to the node.
func (r *subscribeRequest) configure(opts []SubscribeOption) error {
	for _, opt := range opts {
		if opt == nil {
			continue
		}
		if err := opt(r); err != nil {
			return err
		}
	}
	switch {
	case r.forChannels && r.feed != nil:
		return fmt.Errorf("%w: WithFeed needs a state machine: use SubscribeWith", ErrInvalidOptions)
	case r.forChannels && r.config.EarlyExpiry:
		return fmt.Errorf("%w: WithEarlyExpiry needs a state machine: use SubscribeWith", ErrInvalidOptions)
	case r.forChannels && r.config.SessionTTL != 0:
		return fmt.Errorf("%w: WithSessionTTL needs a state machine: use SubscribeWith", ErrInvalidOptions)
	}
	return r.ctx.Err()
}

func (r *subscribeRequest) subscribe(cc CopyCat, id *ID) (*Subscription, error) {
	sub, err := cc.Subscribe(id, r)
	if err != nil || sub == nil || sub.sub == nil { // cc may be a mock
		return sub, err
	}
	switch keyed := r.config.Keyring != nil; {
	case keyed && r.receiver == nil:
		err = errKeyringHidden
	case IsStaleAllowed(r.ctx):
		var stored bool
		if stored, err = sub.awaitCopy(r.ctx); stored {
			node.MarkStale(&sub.nodeHandle)
		}
	case keyed || r.feed == nil:
		err = sub.sub.AwaitLevel(r.ctx)
	}
	if err != nil {
		_ = sub.Unsubscribe(r.ctx) // it ends even if ctx has
		return nil, fmt.Errorf("subscribe: %w", err)
	}
	sub.typed, _ = r.StateMachine.(completenessChecker)
	return sub, nil
}

// awaitCopy waits for the stored copy, or for a current one if there is none.
func (s *Subscription) awaitCopy(ctx context.Context) (stored bool, err error) {
	if stored, err := node.AwaitStored(ctx, s, engineOf(s)); stored || err != nil {
		return stored, err
	}
	if err := s.sub.AwaitLevel(ctx); err != nil {
		return false, err
	}
	return false, s.ReadBarrier(ctx)
}

func newSubscribeRequest(ctx context.Context, machine StateMachine) *subscribeRequest {
	return &subscribeRequest{StateMachine: machine, ctx: ctx, config: engine.SubscriptionConfig{Machine: machine}}
}

// ReadLevel says how current a copy must be for a read. It is comparable. The zero value is Linearizable.
type ReadLevel struct {
	byPosition bool
	position   Position
	staleness  time.Duration
}

var (
	// Linearizable reads see everything that was committed before the call. They cost a ReadBarrier.
	Linearizable = ReadLevel{}
	// LocalRead reads see the copy as it is, however old, even after the subscription has ended: see KeepOpen and
	// ConditionFrozenReads. They wait or fail only on a Durable whose database may not be whole.
	LocalRead = AtLeast(Position{})
)

// BoundedStaleness reads see everything that was committed more than d before the call. The first one costs a
// ReadBarrier. While reads continue, CopyCat repeats the barrier in the background every d/2, so they need no
// round trip if a barrier takes less than that. Without a quorum they wait once d has passed. Only this
// node's clock is used, and it counts a suspend. A d of zero or less means Linearizable.
func BoundedStaleness(d time.Duration) ReadLevel { return ReadLevel{staleness: max(d, 0)} }

// Staleness returns the bound of a BoundedStaleness level, and zero for any other.
func (l ReadLevel) Staleness() time.Duration { return l.staleness }

// AtLeast reads see everything up to p, which may come from another node. They send no message, and wait
// only if this copy is behind. The zero Position means LocalRead.
func AtLeast(p Position) ReadLevel { return ReadLevel{byPosition: true, position: p} }

// Read waits until the state machine is as current as level requires. Read from the state machine
// afterwards. The errors are those of ReadBarrier, and ErrForeignPosition. Do not call it from within
// the state machine.
func (s *Subscription) Read(ctx context.Context, level ReadLevel) (err error) {
	if level.byPosition {
		err = s.sub.ReadAtLeast(ctx, level.position)
	} else {
		err = s.sub.ReadFresh(ctx, level.staleness)
	}
	if level != LocalRead {
		err = s.afterWait(err)
	}
	if err != nil || s.frozen == nil {
		return err
	}
	if e := s.sub.EndSignal().Load(); e != nil && keeper.IsReplacement(e.Cause) {
		s.frozen.Note(e, time.Now())
	}
	return nil
}

// Position covers every Propose that has returned here, and everything that has been read from the state
// machine. Pass it to AtLeast on another node for read-your-writes and monotonic reads. It is zero until
// delivery begins. It includes a call that is still running, so a Durable stores Commit.Position instead.
func (s *Subscription) Position() Position { return s.sub.Position() }

// RequireQuorum returns a context under which calls fail with ErrNoQuorum instead of waiting for a quorum.
// That holds for the methods of Subscription, Channels and Feed, and for the watches and blocking calls of all
// ready-made structures. A call fails once its node has known no leader for five election timeouts, or has
// no working replica. What the local copy can answer is still answered. The context itself does not end.
//
// A write that fails this way may have happened only if the error also matches ErrOutcomeUnknown. Later calls
// fail at once until the quorum is back, so pause before a retry, or turn to another node.
func RequireQuorum(ctx context.Context) context.Context { return quorum.Require(ctx) }

// IsQuorumRequired reports whether ctx is derived from RequireQuorum, for code that forwards calls.
func IsQuorumRequired(ctx context.Context) bool { return quorum.IsRequired(ctx) }

// LimitCommit returns a context under which [Subscription.Propose] gives up unless its change commits within a timeout.
// A change that has committed by then waits for a slow state machine until ctx ends, so its caller gets the result.
func LimitCommit(ctx context.Context, timeout time.Duration) context.Context {
	return quorum.LimitCommit(ctx, time.Now().Add(timeout))
}

// AllowStale returns a context under which SubscribeWith, and Open of every ready-made structure, need no quorum. They
// return with the copy that this node has stored, however old. It holds only committed changes: after an orderly stop all
// that the node had applied, and after a crash perhaps fewer. Read it with LocalRead. Writes and other reads wait
// as usual, and the copy catches up by itself.
//
// If the node has no copy, or one that was never current here, is quarantined or has diverged, the call waits for a
// current one. SubscribeToDataStructureWith leaves both waits to [Channels.Read].
func AllowStale(ctx context.Context) context.Context { return quorum.AllowStale(ctx) }

// IsStaleAllowed reports whether ctx is derived from AllowStale, for code that wraps SubscribeWith.
func IsStaleAllowed(ctx context.Context) bool { return quorum.IsStaleAllowed(ctx) }

// QuorumContext lets a wait of your own honor RequireQuorum. If ctx is derived from that, the result also ends
// when this node has no quorum for the structure, and its Err is then ErrNoQuorum. Call stop when done.
func (s *Subscription) QuorumContext(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	return s.sub.QuorumContext(ctx)
}

// SubscribeToDataStructureWithStringID implements CopyCat.
func (a api) SubscribeToDataStructureWithStringID(text string, provider SnapshotProvider) (chan<- []byte, <-chan []byte, <-chan error, SnapshotConsumer, error) {
	s, err := ParseID(text)
	if err != nil {
		return nil, nil, nil, nil, err
	}
	return a.SubscribeToDataStructure(s, provider)
}

// SubscribeToDataStructure implements CopyCat.
func (a api) SubscribeToDataStructure(s *ID, provider SnapshotProvider) (chan<- []byte, <-chan []byte, <-chan error, SnapshotConsumer, error) {
	if provider == nil {
		return nil, nil, nil, nil, fmt.Errorf("structure %s: %w", s, ErrNoProvider)
	}
	cfg := engine.SubscriptionConfig{Provider: engine.Provider(provider), AllowEmpty: channels.AllowsEmpty(engine.Provider(provider)), Keyring: node.KeyringOf(a)}
	sub, err := a.subscribe(context.Background(), s, cfg, engine.OptionsChange{})
	if err != nil {
		return nil, nil, nil, nil, err
	}
	return sub.Propose(), sub.Commits(), sub.Errors(), sub.Consume, nil
}

// ReadTime is ReadBarrier, and returns the log time at which the leader answered. All timers up to that
// time have fired. The time is zero for a structure that does not use log time. A local read under
// [WithReadDelay] returns a lower bound of the leader's present log time.
func (s *Subscription) ReadTime(ctx context.Context) (time.Time, error) {
	now, err := s.sub.ReadTime(ctx)
	return now, s.afterWait(err)
}
