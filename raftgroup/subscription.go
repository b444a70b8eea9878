package raftgroup

import (
	"context"

	"github.com/copycat-replication/copycat/internal/fault/ending"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// Subscription is one user of a data structure on this node. It owns its three channels, closes
// them, and runs the goroutines that serve them or its state machine. Without a state machine, the methods that
// propose, read or return a session fail with errors.ErrUnsupported.
type Subscription subscription.Subscription

func (s *Subscription) inner() *subscription.Subscription { return (*subscription.Subscription)(s) }

func (s *Subscription) named(err error) error { return s.inner().Named(err) }

// Propose is the channel to send proposals on, as copycat.CopyCat.SubscribeToDataStructure describes it. Closing it
// unsubscribes. With a state machine it is nil, unless that is the machine of a copycat.Channels.
func (s *Subscription) Propose() chan<- []byte { return s.inner().Propose() }

// CloseErrors takes over the error channel of a copycat.Channels, which must have a buffer. It is called once, after Errors
// has closed, and does not block. It reports unread and then the late sends on Propose there, and closes out when it takes
// no more of them.
func (s *Subscription) CloseErrors(out chan error, unread []error) {
	s.inner().CloseErrors(out, unread)
}

// Flush waits until each change whose send on the propose channel has returned is ordered before later
// proposals, or is reported. It returns earlier if ctx ends.
func (s *Subscription) Flush(ctx context.Context) { s.inner().Proposals().Flush(ctx) }

// Commits hands out commits in log order; the slices belong to the receiver.
// A nil means: call Consume, and load what it returns. Up to 64 commits of
// together 4 MiB (or one that is larger) wait in it; beyond that, a consumer
// that does not read costs what is read ahead of it, 1 MiB of log or one entry.
// It is closed after the last commit of a subscription that ended; if that is
// not the last of its own, Errors says so (ErrUndelivered).
func (s *Subscription) Commits() <-chan []byte { return s.inner().Commits() }

// Errors hands out what went wrong. It is closed after Commits is.
func (s *Subscription) Errors() <-chan error { return s.inner().Errors() }

// Consume is the SnapshotConsumer: to be called once for each nil on the
// commit channel, by the goroutine that read it. It returns the bytes to load,
// which belong to the caller.
func (s *Subscription) Consume() ([]byte, error) {
	data, err := s.inner().Consume()
	return data, s.named(err)
}

// Send proposes a change, which belongs to the subscription from then on, and
// returns when the window has room for it. If it is not committed, Errors says so. An error
// means that it was not proposed. Changes that one goroutine sends keep their order.
func (s *Subscription) Send(ctx context.Context, change []byte) error {
	if err := s.inner().RequireMachine(); err != nil {
		return err
	}
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	return s.named(s.inner().Proposals().Send(ctx, change))
}

// ProposeAndWait proposes a change, and waits until the state machine here has applied it.
// It returns what Apply has returned for it. If ctx ends first, the change is not sent again, and
// ReadBarrier waits until it has committed or never will.
func (s *Subscription) ProposeAndWait(ctx context.Context, change []byte) (any, error) {
	return s.ProposeInSession(ctx, 0, change)
}

// ProposeInSession is ProposeAndWait for a change that commits in the given session or never.
// See copycat.Subscription.ProposeInSession.
func (s *Subscription) ProposeInSession(ctx context.Context, session api.SessionID, change []byte) (any, error) {
	return s.propose(ctx, (*subscription.Proposals).ProposeInSession, session, change)
}

// ProposeCopy is ProposeInSession for a change that the caller may reuse when the call has returned.
func (s *Subscription) ProposeCopy(ctx context.Context, session api.SessionID, change []byte) (any, error) {
	return s.propose(ctx, (*subscription.Proposals).ProposeCopy, session, change)
}

// proposeMethod proposes a change and waits for its result.
type proposeMethod func(*subscription.Proposals, context.Context, api.SessionID, []byte) (any, error)

func (s *Subscription) propose(ctx context.Context, method proposeMethod, session api.SessionID, change []byte) (any, error) {
	if err := s.inner().RequireMachine(); err != nil {
		return nil, err
	}
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	result, err := method(s.inner().Proposals(), ctx, session, change)
	return result, s.named(err)
}

// CloseSession ends a session of any node, unless it has a TTL. See copycat.Subscription.CloseSession.
func (s *Subscription) CloseSession(ctx context.Context, session api.SessionID) error {
	if err := s.inner().RequireMachine(); err != nil {
		return err
	}
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	return s.named(s.inner().Reads().CloseSession(ctx, session))
}

// ReadBarrier returns when the state machine has applied all that was committed
// anywhere before the call: what is read then is no older. It needs a quorum, writes
// nothing, and waits until ctx ends.
func (s *Subscription) ReadBarrier(ctx context.Context) error {
	if err := s.inner().RequireMachine(); err != nil {
		return err
	}
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	return s.named(s.inner().Reads().ReadBarrier(ctx))
}

// Unsubscribe refuses what is proposed from now on, and waits until what was proposed is
// settled and applied, or ctx ends. It returns nil only once no call of the state machine runs. With channels, the consumer must go on receiving until they close.
func (s *Subscription) Unsubscribe(ctx context.Context) error {
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	return s.named(s.inner().Unsubscribe(ctx))
}

// Done is closed when no more changes will be delivered.
func (s *Subscription) Done() <-chan struct{} { return s.inner().Done() }

// Err returns nil until Done is closed, and then the cause.
func (s *Subscription) Err() error { return s.named(s.inner().Err()) }

// QuorumContext returns a context that also ends when this node has no quorum for the structure, if ctx is
// marked by copycat.RequireQuorum. All methods that wait use it. See copycat.Subscription.QuorumContext.
func (s *Subscription) QuorumContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return s.inner().QuorumContext(ctx)
}

// UseDiskReserve returns a context under which ProposeAndWait does not wait for disk space. See copycat.UseDiskReserve.
func UseDiskReserve(ctx context.Context) context.Context { return subscription.UseDiskReserve(ctx) }

// DiskFull returns wal.ErrDiskFull, wrapped, while this node's disk is full. Otherwise it costs an atomic load.
func (s *Subscription) DiskFull() error { return s.named(s.inner().Proposals().DiskFull()) }

// Abandon ends the subscription as a shutdown does, without waiting for its consumer. Commits that are not
// in the channel yet are not delivered. It returns at once.
func (s *Subscription) Abandon() { s.inner().Shut() }

// EndSignal tells that the subscription has begun to end, which may be long before Done closes.
func (s *Subscription) EndSignal() *ending.Signal { return s.inner().EndSignal() }

// Receipt says how much the consumer of a commit channel has received. See [subscription.Receipt].
type Receipt = subscription.Receipt

// Receipt describes the commit channel at this moment.
func (s *Subscription) Receipt() Receipt { return s.inner().Receipt() }
