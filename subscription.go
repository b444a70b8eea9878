package copycat

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/copycat-replication/copycat/internal/fault/ending"
	"github.com/copycat-replication/copycat/internal/fault/quorum"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/structure/keeper"
	"github.com/copycat-replication/copycat/raftgroup"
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

func newSubscribeRequest(ctx context.Context, machine StateMachine) *subscribeRequest {
	return &subscribeRequest{StateMachine: machine, ctx: ctx, config: engine.SubscriptionConfig{Machine: machine}}
}

// LimitCommit returns a context under which [Subscription.Propose] gives up unless its change commits within a timeout.
// A change that has committed by then waits for a slow state machine until ctx ends, so its caller gets the result.
func LimitCommit(ctx context.Context, timeout time.Duration) context.Context {
	return quorum.LimitCommit(ctx, time.Now().Add(timeout))
}

// Subscribe implements CopyCat. A keyring in the request precedes that of Encrypted.
func (a api) Subscribe(id *ID, machine StateMachine) (*Subscription, error) {
	if machine == nil {
		return nil, fmt.Errorf("structure %s: %w", id, ErrNoProvider)
	}
	req, ok := machine.(*subscribeRequest)
	if !ok {
		req = newSubscribeRequest(context.Background(), machine)
	}
	req.receiver, req.config.Keyring = a, cmp.Or(req.config.Keyring, node.KeyringOf(a))
	creation, err := collect(req.allocation)
	if err != nil {
		return nil, err
	}
	sub, err := a.subscribe(req.ctx, id, req.config, creation)
	if err != nil {
		return nil, err
	}
	s := &Subscription{nodeHandle: node.NewHandle(a.node, req.config.Keyring), id: *id, sub: sub}
	if _, readyMade := req.config.Machine.(keeper.ReadyMade); !readyMade {
		s.frozen = &a.node.Health().Frozen
	}
	return s, nil
}

// Subscription connects a [StateMachine] with its data structure. All methods are safe for concurrent use.
type Subscription struct {
	nodeHandle
	id     ID
	sub    engineSubscription
	frozen *health.FrozenReads // nil if the state machine refuses reads by itself once it has stopped
	typed  completenessChecker // nil except for a TypedMachine
}

// engineSubscription is a *raftgroup.Subscription. With a field of that type, every package that names CopyCat
// would compile the engine's generic types again.
type engineSubscription interface {
	Send(context.Context, []byte) error
	ProposeAndWait(context.Context, []byte) (result any, err error)
	DiskFull() error

	Session(context.Context) (*raftgroup.Session, error)
	ProposeCopy(context.Context, SessionID, []byte) (result any, err error)
	CloseSession(context.Context, SessionID) error

	ReadBarrier(context.Context) error
	ReadFresh(ctx context.Context, bound time.Duration) error
	ReadAtLeast(context.Context, Position) error
	ReadTime(context.Context) (time.Time, error)
	Position() Position
	QuorumContext(context.Context) (context.Context, context.CancelFunc)

	AwaitLevel(context.Context) error
	RequireFeatureLevel(context.Context, uint32) error
	AvailableFeatureLevel() uint32

	Errors() <-chan error
	EndSignal() *ending.Signal
	Done() <-chan struct{}
	Err() error
	Unsubscribe(context.Context) error
}

// engineOf returns the engine's side of a subscription, or nil for a mock's. As a method, it would expose that type.
func engineOf(s *Subscription) *raftgroup.Subscription {
	sub, _ := s.sub.(*raftgroup.Subscription)
	return sub
}

// nodeHandle is embedded without exporting a field.
type nodeHandle = node.Handle

// Propose proposes a change, and waits until the change is committed and this subscription's state machine has applied
// it. It returns the result of Apply for the change, or nil if there is none. Propose copies the change. Do not call it
// from a method of the state machine.
//
// An error is a *ProposalError, which says what has become of the change:
//
//   - With ErrNeverCommitted, ErrProposalExpired, ErrNilProposal or ErrProposalTooLarge, the change is not committed,
//     and never will be.
//   - With ErrOutcomeUnknown, the change may be committed, now or later. The error also wraps the cause. That is most
//     often the error of ctx. It can also be ErrDeleted, ErrStateMachine, or ErrClosed if the node or the subscription has ended.
//   - With ErrNoResult, which comes without the errors above, the change is committed. Apply was not called for it
//     here, or has not returned, because this node received the change inside a snapshot or the subscription has ended.
//
// Once ctx has ended, CopyCat does not send the change again, although a copy in the network may still commit. The next
// linearizable read on this subscription waits for that outcome. If that read does not show the change, it never commits.
//
// Whether to retry a refused change depends on the error:
//
//   - Retry after ErrProposalExpired, and after an ErrNeverCommitted that wraps nothing else.
//   - Retry with a new context if ErrNeverCommitted wraps only the error of ctx.
//   - Pause before you retry after ErrReplicaStopped, because an immediate retry fails at once. If the error also wraps
//     ErrStorageFailed, the node needs a restart first.
//   - Do not retry after any other refusal. The retry would fail at once with the same error.
func (s *Subscription) Propose(ctx context.Context, change []byte) (result any, err error) {
	return s.sub.ProposeCopy(ctx, 0, change)
}

// Send proposes a change, and does not wait for its outcome. Either every subscriber applies the change, or
// [Subscription.Errors] delivers a *ProposalError for it. Send copies the change. It blocks while more than
// Config.WindowBytes are pending.
//
// The changes that one goroutine sends are committed in that order. The order also holds across the end of a session,
// unless the session has a TTL.
//
// An error means that the change was not proposed. It is a *ProposalError with ErrNeverCommitted, ErrNilProposal or
// ErrProposalTooLarge. A retry with the same ctx would fail in the same way.
func (s *Subscription) Send(ctx context.Context, change []byte) error {
	return s.sub.Send(ctx, bytes.Clone(change))
}

// Errors returns the error channel, which closes after the subscription has ended. It delivers warnings, and a
// *ProposalError for each change from Send that did not commit or may not have.
//
// If nobody reads the channel, CopyCat drops the oldest warnings. It keeps the proposal errors, which count against
// Config.WindowBytes and finally block Send and Propose. So do not propose from the goroutine that reads the channel,
// because that goroutine could wait for itself. If nobody reads during Shutdown, the errors that do not fit into the
// channel arrive as one last error, made by errors.Join.
func (s *Subscription) Errors() <-chan error { return s.sub.Errors() }

// Done returns a channel that closes when the state machine receives no more changes. From then on, direct reads of the
// state machine become stale. Unlike Errors, the channel serves any number of goroutines.
func (s *Subscription) Done() <-chan struct{} { return s.sub.Done() }

// Err returns nil until Done is closed, and then the cause: ErrStateMachine with the panic and its stack,
// ErrClosed after Unsubscribe or Shutdown, or another error that has ended the subscription, such as ErrDeleted.
func (s *Subscription) Err() error { return s.sub.Err() }

// Unsubscribe ends the subscription. It refuses new proposals, and waits until each earlier proposal is applied or has
// failed. It also waits for a snapshot that is due, or that this node has just produced. If ctx ends first, Unsubscribe
// returns the error of ctx, and the subscription still ends once that work is done. It returns nil only once no call of
// the state machine is running, also after Shutdown.
//
// A Digester that has written first commits its digest. It gives that up after two seconds without progress.
//
// Without a quorum, it does not wait for a change whose Propose has returned ErrOutcomeUnknown. That change may still
// commit later. It does wait for the changes of Send, and for calls of Propose that have not returned.
//
// If the subscription has a TTL or its state machine sees sessions, Unsubscribe also waits until the end of the session
// has committed. Without a quorum it stops waiting for that after five seconds, and returns nil.
//
// Do not call it from the state machine or from the function that Capture returns, because it would wait for itself.
//
// Shutdown and Leave end all subscriptions, and a panic in a state machine ends that machine's subscription. Unlike
// Unsubscribe, they do not wait until all committed changes are applied.
func (s *Subscription) Unsubscribe(ctx context.Context) error { return s.sub.Unsubscribe(ctx) }

// RequireFeatureLevel raises the structure to a feature level, permanently, unless it has it already.
// From then on only nodes that support the level can hold a replica or subscribe. If a member of the
// structure is too old, the error is an *UpgradeError and the subscription continues. Without a quorum
// it waits until ctx ends.
func (s *Subscription) RequireFeatureLevel(ctx context.Context, level uint32) error {
	return s.sub.RequireFeatureLevel(ctx, level)
}

// AvailableFeatureLevel returns the structure's feature level, or the highest one that all live nodes of
// the cluster support if that is greater. Raising the structure to it locks out no running node.
func (s *Subscription) AvailableFeatureLevel() uint32 { return s.sub.AvailableFeatureLevel() }

// Logger returns the node's logger, for a package that wraps a subscription and has something to report.
func (s *Subscription) Logger() *slog.Logger { return node.Logger(s) }

// UseDiskReserve returns a context for proposing a change that shrinks the state, such as a deletion, or one that
// such a change depends on. Propose waits while the disk of this node, or of a majority of the voters, is full.
// Under this context it commits from the disks' reserve instead. Implement StateSizer too, so that the space is
// then freed. The ready-made structures do both by themselves.
func UseDiskReserve(ctx context.Context) context.Context { return raftgroup.UseDiskReserve(ctx) }

// DiskFull returns ErrDiskFull, wrapped, while this node's disk is full, and otherwise nil. The local copy
// may fall behind meanwhile. It is cheap enough to call for every request.
func (s *Subscription) DiskFull() error { return s.sub.DiskFull() }

// WithSessionTTL makes the subscription's session expire when its node cannot reach the leader for ttl,
// which ranges from one second to one year. An outage shorter than ttl does not end the session. Without
// this option, a session expires when its node has been down for Config.ReplaceAfter, one minute at least.
func WithSessionTTL(ttl time.Duration) SubscribeOption {
	return func(r *subscribeRequest) error {
		r.config.SessionTTL = ttl
		return raftgroup.CheckSessionTTL(ttl)
	}
}

// earlyExpiryTTL is the TTL of a session that expires early, unless WithSessionTTL sets another.
const earlyExpiryTTL = 5 * time.Second

// WithEarlyExpiry makes the subscription's session expire as soon as its node refuses connections, has restarted, or
// has been silent for about a second. Between distant data centers, half a second can be enough.
//
// The session is then no lease: state machines may see its end before Session.Done is closed. Whatever its owner does
// must be fenced, for example by ProposeInSession. A slow state machine does not end the session.
//
// The TTL still bounds how long an owner that is cut off believes in its session. It is five seconds, unless
// WithSessionTTL sets it.
func WithEarlyExpiry() SubscribeOption {
	return func(r *subscribeRequest) error {
		r.config.EarlyExpiry = true
		r.config.SessionTTL = cmp.Or(r.config.SessionTTL, earlyExpiryTTL)
		return nil
	}
}

// Session is one session of a subscription, as its owner sees it. It is safe for concurrent use.
type Session raftgroup.Session

// Session waits until the subscription has a live session, and returns it. After a session is lost, the
// subscription opens another one and proposes through that. A change that must belong to a particular
// session should therefore carry its ID, for ApplyCommit to compare with Commit.Session.
//
// The error wraps that of ctx, or the reason why the subscription has ended.
func (s *Subscription) Session(ctx context.Context) (*Session, error) {
	session, err := s.sub.Session(ctx)
	return (*Session)(session), err
}

// ProposeInSession is Propose for a change that commits in the given session of this subscription, or
// never. If that session has ended, the error is ErrProposalExpired or ErrNeverCommitted. Zero means any session.
// A node that proposes for another one uses it, so that the other can settle the change with CloseSession.
func (s *Subscription) ProposeInSession(ctx context.Context, session SessionID, change []byte) (result any, err error) {
	return s.sub.ProposeCopy(ctx, session, change)
}

// CloseSession ends a session of any subscription to this structure, and returns when that is committed.
// Nothing commits in the session afterwards. Its owner gets the warning ErrSessionEnded and opens another one.
// The errors are those of ReadBarrier, and ErrInvalidOptions for a session with a TTL.
func (s *Subscription) CloseSession(ctx context.Context, session SessionID) error {
	return s.sub.CloseSession(ctx, session)
}

// SessionStatus describes a live session of a structure.
type SessionStatus struct {
	ID     SessionID
	NodeID string
	// EarlyExpiry says that its subscription has [WithEarlyExpiry].
	EarlyExpiry bool
	// Preference says how much the structure prefers that node's data center. It is greatest for the one of
	// [WithPreferredDataCenter] or [SetPrimaryDataCenter], and falls along the list of [WithVoterDataCenters].
	// It is zero elsewhere.
	Preference int
}

// Sessions lists the live sessions of all subscriptions to the structure, oldest first. It asks only this node's
// replica, so it needs no quorum, and the answer may be stale. Do not call it from within the state machine.
func (s *Subscription) Sessions(ctx context.Context) ([]SessionStatus, error) {
	live, err := node.Sessions(ctx, s, s.id)
	if err != nil {
		return nil, fmt.Errorf("structure %s: list the sessions: %w", s.id, err)
	}
	all := make([]SessionStatus, len(live))
	for i, session := range live {
		all[i] = SessionStatus(session)
	}
	return all, nil
}

// ID returns the ID under which state machines see the session.
func (s *Session) ID() SessionID { return (*raftgroup.Session)(s).ID() }

// Done is closed when the session is lost or closed. With WithSessionTTL, that happens before any state
// machine sees the end, even in a partition. A paused process cannot react in time, so guard external
// resources with a fencing token, such as Commit.Serial. WithEarlyExpiry gives up that order.
func (s *Session) Done() <-chan struct{} { return (*raftgroup.Session)(s).Done() }

// Err is nil until Done is closed. Then it wraps ErrSessionEnded, and ErrClosed after Unsubscribe or Shutdown.
func (s *Session) Err() error { return (*raftgroup.Session)(s).Err() }
