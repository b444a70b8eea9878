package copycat

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/structure/channels"
	"github.com/copycat-replication/copycat/raftgroup"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// Channels is a subscription with channels, whose reader confirms what it has applied. CopyCat therefore knows when
// a write has reached this copy, when the copy is current, and when it may take a snapshot. All methods are safe for
// concurrent use.
//
// Propose, ReadBarrier, Read and Unsubscribe wait for confirmations. Do not call them from the provider, or from a
// goroutine that receives or confirms changes.
type Channels struct {
	handle  *channels.Handle
	sub     *Subscription
	loading atomic.Bool // under AllowStale, until a Read has seen the stored copy confirmed
}

var errChannelsHidden = fmt.Errorf("%w: SubscribeToDataStructureWith needs a node, or a wrapper whose Subscribe passes the state machine on unchanged", errors.ErrUnsupported)

// SubscribeToDataStructureWith is [CopyCat.SubscribeToDataStructure] with a context, options and a handle. Both kinds,
// and state machines, may subscribe to one structure. ctx bounds the call, not the subscription. The call waits for no
// delivery, so start the loop afterwards:
//
//	for change := range ch.Commits() {
//		if change == nil {
//			load(ch.Snapshot())
//		} else {
//			apply(change)
//		}
//		ch.Applied()
//	}
//
// The provider's result becomes everybody's state: see [SnapshotProvider]. The provider runs on a goroutine of CopyCat,
// possibly before this call returns, and only while everything delivered is confirmed. It needs no lock against the
// loop or its workers. Changes flow again while its bytes are written, so they must not share memory with the copy.
// If they change, or the provider fails or panics, Errors delivers ErrProvider. The copy then stays as it is, and CopyCat
// asks another subscriber.
//
// A nil provider means that the program keeps no copy. It receives nothing, needs no loop, and neither produces nor loads
// a snapshot. If it is a structure's first subscriber, the base is empty, and replaces the initial state of later
// subscribers. The log is compacted only while a subscriber with a copy runs.
//
// [WithAllocation] and [WithKeyring] work as in [SubscribeWith], whose errors this call shares. [WithFeed],
// [WithSessionTTL] and [WithEarlyExpiry] are ErrInvalidOptions.
// Under [AllowStale], it is [Channels.Read] that waits for the stored copy.
// The error is errors.ErrUnsupported if cc is a mock, or a wrapper that replaces the state machine in Subscribe.
func SubscribeToDataStructureWith(ctx context.Context, cc CopyCat, id *ID, provider SnapshotProvider, opts ...SubscribeOption) (*Channels, error) {
	local := channels.NewCopy(engine.Provider(provider))
	req := newSubscribeRequest(ctx, local.Machine())
	req.forChannels, req.config.AllowEmpty = true, channels.AllowsEmpty(engine.Provider(provider))
	if err := req.configure(opts); err != nil {
		return nil, fmt.Errorf("structure %s: %w", id, err)
	}
	sub, err := cc.Subscribe(id, req)
	if err != nil {
		return nil, err
	}
	if sub == nil || sub.sub == nil {
		return nil, errChannelsHidden
	}
	handle, err := startChannels(req, id, local, engineOf(sub))
	if err != nil {
		local.Abandon(engineOf(sub))
		return nil, fmt.Errorf("subscribe: %w", err)
	}
	ch := &Channels{handle: handle, sub: sub}
	ch.loading.Store(IsStaleAllowed(ctx))
	return ch, nil
}

func startChannels(r *subscribeRequest, id *ID, local *channels.Copy, sub *raftgroup.Subscription) (*channels.Handle, error) {
	n, err := node.Of(r.receiver)
	if err != nil {
		return nil, errChannelsHidden
	}
	handle, err := n.ServeChannels(*id, local, sub)
	if err != nil || IsStaleAllowed(r.ctx) {
		return handle, err
	}
	return handle, handle.AwaitLevel(r.ctx)
}

// Commits returns the commit channel. It delivers the changes of all subscribers in one order, and closes when the
// subscription has ended. The receiver owns the bytes. Small changes share allocations of up to 14 KiB, so copy
// what you keep for long.
//
// A nil always means: replace the copy with the result of [Channels.Snapshot]. It comes when all earlier changes
// are confirmed, and nothing follows until it is confirmed. An empty change is never nil.
func (c *Channels) Commits() <-chan []byte { return c.handle.Commits() }

// Snapshot returns the state to load for the nil that was just received. Call it once, before Applied, or the nil
// comes again. An empty result is the empty state, and the caller owns the bytes. It neither blocks nor calls the
// provider. Its only error is ErrNoSnapshotDue, without a received nil or on a second call.
//
// If you cannot decode the bytes, the copy is incomplete. Serve no reads and let the provider return an error from then
// on, and confirm as usual.
func (c *Channels) Snapshot() ([]byte, error) { return c.handle.Snapshot() }

// Applied confirms that the copy has the effect of one receive from Commits. Call it once for each change and each
// nil, from any goroutine and in any order. It does not block.
//
// A batch has the changes that are waiting, up to 256, and the next batch waits until this one is confirmed. So never hold
// a confirmation back until more changes arrive. Errors delivers ErrSlowConsumer after 10 s without it, and ErrSurplusApplied for a call too many.
func (c *Channels) Applied() { c.handle.Applied() }

// Proposals returns the propose channel, as [CopyCat.SubscribeToDataStructure] describes it. Send a new slice each
// time ([ErrBufferReused]). Failures arrive on Errors. Closing the channel unsubscribes.
//
// A send that has returned is committed or reported, also at Shutdown. A send blocks forever once Errors has closed,
// so select on Done too. Errors closes sooner if you close this channel.
func (c *Channels) Proposals() chan<- []byte { return c.handle.Proposals() }

// Propose proposes a copy of change, and returns once this copy has confirmed it, or a snapshot that contains it. Without
// a provider, it returns once the change is committed. The change is ordered after all that was sent on Proposals before.
//
// The errors are those of [Subscription.Propose]. ErrNoResult means here that the change is committed, but the
// subscription has ended and this copy may lack it.
func (c *Channels) Propose(ctx context.Context, change []byte) error {
	return c.handle.Propose(ctx, change)
}

// Errors returns the error channel, which closes after Commits. It delivers warnings, and a *ProposalError for each
// change from Proposals that did not commit or may not have. Read it if you use Proposals: unread proposal errors
// finally block further changes (ConditionUnreadErrors). So do not propose from the goroutine that reads it.
//
// The end of the subscription drops no proposal error. Those that do not fit into the channel wait while a reader takes
// one each second, at Shutdown for at least 5 s. The rest then arrives as one last error, made by errors.Join.
// [CopyCat.SubscribeToDataStructure] says when the channel closes.
func (c *Channels) Errors() <-chan error { return c.handle.Errors() }

// ReadBarrier waits until this copy has confirmed all that was committed anywhere before the call. A read of the copy
// is then linearizable. [Subscription.ReadBarrier] has the costs and errors.
func (c *Channels) ReadBarrier(ctx context.Context) error {
	if err := c.sub.ReadBarrier(ctx); err != nil {
		return err
	}
	return c.handle.CheckComplete()
}

// Read waits until this copy is as current as level requires: see [Subscription.Read]. If the subscription was made
// under [AllowStale], even a LocalRead first waits until the copy that this node has stored is confirmed.
func (c *Channels) Read(ctx context.Context, level ReadLevel) error {
	if c.loading.Load() {
		if _, err := c.sub.awaitCopy(ctx); err != nil {
			return err
		}
		if err := c.handle.CheckComplete(); err != nil {
			return err
		}
		c.loading.Store(false)
	}
	if err := c.sub.Read(ctx, level); err != nil || level == LocalRead {
		return err
	}
	return c.handle.CheckComplete()
}

// Position covers every Propose that has returned here, and everything received from Commits, confirmed or not.
// Pass it to [AtLeast] on another node for read-your-writes and monotonic reads.
func (c *Channels) Position() Position { return c.sub.Position() }

// Done is closed when the subscription has ended, so that the copy becomes stale.
func (c *Channels) Done() <-chan struct{} { return c.sub.Done() }

// Err returns nil until Done is closed, and then the cause: ErrClosed after Unsubscribe or Shutdown, or another
// error, such as ErrDeleted. If Unsubscribe has abandoned a stalled loop, the error also matches ErrSlowConsumer.
func (c *Channels) Err() error { return c.handle.ExplainEnd(c.sub.Err()) }

// Unsubscribe refuses further changes, and waits until the earlier ones, including those sent on Proposals, are
// confirmed or reported. Keep the loop running until Commits closes. Without a quorum, it does not wait for a change
// whose Propose has returned ErrOutcomeUnknown.
//
// If ctx ends first, the error is that of ctx. The subscription continues to settle those changes, unless the loop
// stalls: it has unconfirmed changes, and neither receives nor confirms one for three seconds, or its provider blocks for that long.
// The subscription then ends as at Shutdown: Errors reports each pending change, the copy may lack committed changes, and Err says so.
// Another call before that waits anew. A later one returns the same error.
func (c *Channels) Unsubscribe(ctx context.Context) error { return c.handle.Unsubscribe(ctx) }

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

// SubscribeToDataStructureWithStringID implements CopyCat.
func (a api) SubscribeToDataStructureWithStringID(text string, provider SnapshotProvider) (chan<- []byte, <-chan []byte, <-chan error, SnapshotConsumer, error) {
	s, err := ParseID(text)
	if err != nil {
		return nil, nil, nil, nil, err
	}
	return a.SubscribeToDataStructure(s, provider)
}
