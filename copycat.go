package copycat

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/control"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/structure/channels"
	"github.com/copycat-replication/copycat/internal/structure/lifecycle"
	"github.com/copycat-replication/copycat/raftgroup"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// SnapshotProvider is your function whose result becomes everybody's state. It must encode your whole copy of a data
// structure. New, restarted and lagging subscribers load its bytes, and CopyCat drops the log that they replace.
//
// CopyCat refuses a result that is empty, or the same as before any delivery, until this subscriber has returned
// something else after changes. It asks another subscriber instead, and keeps the log if all are refused
// ([ConditionLogNotCompacted]). Use [AllowEmpty] if your state can really be empty. A program that keeps no copy passes
// a nil provider to [SubscribeToDataStructureWith]. That function also says when it calls a provider. The rest of this
// comment is about [CopyCat.SubscribeToDataStructure].
//
// # When it is called
//
//   - At the start of a subscription, before anything is delivered, from a goroutine of CopyCat. The first subscriber's
//     result becomes the base, the state from which every subscriber starts. A base has at most 32 MiB ([ErrBaseTooLarge]).
//     The result of a later subscriber only tells CopyCat what that copy holds before any change.
//   - Inside your call of the [SnapshotConsumer], on your goroutine. Your copy then has exactly the changes before the nil.
//
// Calls for one subscription never overlap. If only the goroutine that reads the commit channel changes your copy,
// the provider needs no lock. It deadlocks if it takes a lock that you hold while you call the SnapshotConsumer.
//
// # Who owns the bytes
//
// Do not change the bytes after returning them. Inside a SnapshotConsumer call, they are yours again once that call returns them.
//
// # Errors and blocking
//
// An error or a panic reaches the error channel as [ErrProvider]. CopyCat asks for the base again every second, until
// the structure has one. Inside a SnapshotConsumer call, that call returns the newest stored snapshot instead, and the
// changes after that snapshot are delivered again. So return an error if your copy is incomplete.
// After an error at the start, the first result of up to 4 KiB counts as the one before any delivery, and is refused.
//
// A provider that blocks stalls only its own subscription, which reports [ErrProviderSlow] after 30 s.
type SnapshotProvider func() ([]byte, error)

// AllowEmpty declares that every result of a provider is the whole state, even one that is empty or has never changed.
// Use it for a map that can become empty, a list that is drained, or a stream that has no state. Never use it in a
// program that ignores the changes of a structure which others keep: its snapshot would erase their data.
//
// Pass the result to the call that subscribes. Another function around it hides the declaration.
// A [StateMachine] makes the same declaration by implementing [StateSizer].
func AllowEmpty(provider SnapshotProvider) SnapshotProvider {
	return SnapshotProvider(channels.AllowEmpty(engine.Provider(provider)))
}

// SnapshotConsumer is CopyCat's function that returns the snapshot to load. A nil on the commit channel means:
// call it once, and replace your copy with the result. An empty result is the empty state. The caller owns the bytes.
//
// Call it from the goroutine that received the nil, after applying all earlier changes. CopyCat delivers nothing more
// until the call has returned. The call blocks while CopyCat reads the snapshot from disk or fetches it from another node.
// When CopyCat needs a new snapshot, the call runs your [SnapshotProvider] and returns those bytes, so hold no lock
// that the provider takes.
//
// Without a received nil, or on a second call for one nil, the error is [ErrNoSnapshotDue] and nothing changes.
// Once the subscription has ended, the error is [ErrClosed], even for a nil that you received earlier.
type SnapshotConsumer func() ([]byte, error)

// CopyCat is one node of a cluster. All methods are safe for concurrent use.
type CopyCat interface {
	// NewDataStructureID returns a new, unique ID. It creates no data structure: the first subscription to the ID does
	// that. AllocateNewDataStructure makes an ID and creates its structure in one call.
	NewDataStructureID() (*ID, error)

	// AllocateNewDataStructure creates a data structure with the given options, and returns its new ID.
	//
	// It waits up to Config.JoinTimeout for the catalog, and for nodes that the options allow. It then fails with
	// ErrCatalogUnavailable or ErrNoNodes. If an error comes with an ID, the structure may exist already, or may be
	// created later. After either of these two errors, call CreateDataStructure with that ID until it returns nil or
	// ErrExists, and use a new context for each attempt.
	//
	// The other errors are ErrInvalidOptions, ErrLeaving and ErrClosed. A retry would fail in the same way.
	AllocateNewDataStructure(opts ...AllocationOption) (*ID, error)

	// AlterDataStructure changes the given options of a data structure, and keeps its other options. It returns when the
	// structure's own Raft group has committed the change. The group's leader then moves the replicas to match the new
	// options, which may take a while. If ctx ends before the commit, the change may still take effect.
	//
	// The error wraps ErrInvalidOptions, ErrDeleted, ErrUnknownStructure, ErrMalformedID, ErrClosed or ctx.Err().
	//
	// For a sharded store, the call alters all shards. It then also needs a quorum of the catalog, and can fail with
	// ErrUnknownShards. After an error, only some shards may have changed, which ConditionPartlyAltered reports.
	// Repeat the call to alter the others.
	AlterDataStructure(ctx context.Context, id *ID, opts ...AllocationOption) error

	// CreateDataStructure creates a data structure with the given ID and options. It returns ErrExists if the structure
	// exists. That structure may have other options, because a first subscriber creates a structure with the defaults.
	// Call it to use the ID of a deleted structure again, which a subscription cannot do. The new structure is empty,
	// and inherits nothing from the deleted one.
	//
	// It waits until ctx ends for the catalog, and for nodes that the options allow. It then fails with
	// ErrCatalogUnavailable or ErrNoNodes. The structure may still be created afterwards, and a retry then returns
	// ErrExists. The other errors are ErrInvalidOptions, ErrMalformedID, ErrLeaving and ErrClosed.
	CreateDataStructure(ctx context.Context, id *ID, opts ...AllocationOption) error

	// DeleteDataStructure deletes a data structure permanently, on all nodes. Subscribing to its ID then fails with
	// ErrDeleted, until CreateDataStructure creates it again. Deleting a deleted structure changes nothing.
	//
	// Each subscription receives ErrDeleted at once. Its channels close when it has delivered the changes that were
	// committed before the deletion. If that takes more than a minute, it ends with ErrUndelivered. A subscription on a
	// node that is unreachable at the time ends after the changes that its node has.
	//
	// Every node removes its replica and the replica's files. A node that is away does so when it returns. Superseded
	// replicas remain, and the files of the log are not erased (see docs/limits.md).
	//
	// The call needs a quorum of the structure and a quorum of the catalog, and waits for both until ctx ends. The
	// structure may then be deleted or not. The error is ErrCatalogUnavailable if the catalog had no quorum, and only
	// ctx.Err() if the structure had none. The other errors are ErrUnknownStructure, ErrMalformedID and ErrClosed.
	//
	// For a sharded store, the call deletes all shards, and can fail with ErrUnknownShards. After an error, only some
	// shards may be gone, so repeat the call.
	DeleteDataStructure(ctx context.Context, id *ID) error

	// DataStructures lists all data structures of the cluster, in the order of their IDs. It waits for a quorum of the
	// catalog until ctx ends, and then fails with ErrCatalogUnavailable. The structures themselves keep working without
	// that quorum.
	DataStructures(ctx context.Context) ([]DataStructure, error)

	// SubscribeToDataStructure subscribes to a data structure. It returns the propose channel, the commit channel,
	// the error channel and a [SnapshotConsumer]. Send changes on the first, and apply what arrives on the second. A program
	// may subscribe to one structure several times. To wait for a write, to read current state, to apply changes in
	// workers or to keep no copy, use [SubscribeToDataStructureWith].
	//
	// If this node knows the structure, the call returns at once, even without a quorum. If the structure has never existed,
	// the call creates it with default options, and blocks for up to Config.JoinTimeout (ErrCatalogUnavailable,
	// ErrNoNodes). A deleted structure is ErrDeleted, which arrives on the error channel if this node learns of the
	// deletion later. The other errors are ErrNoProvider (provider is nil), ErrMalformedID (id is nil, zero or the catalog's),
	// ErrLeaving and ErrClosed. After an error, all other results are nil.
	//
	// The propose channel takes changes from any number of goroutines:
	//
	//   - A send that has returned is committed or reported.
	//   - Send a new slice each time, such as bytes.Clone(scanner.Bytes()), or leave the slice unchanged until the change or
	//     its error has come back on this node. A send returns before CopyCat can copy the bytes. If CopyCat finds that a
	//     pending change was overwritten, it refuses all further changes with ErrBufferReused.
	//   - An empty slice is a valid change. A nil is refused with ErrNilProposal.
	//   - A send blocks while more than Config.WindowBytes are pending. Pending changes need a quorum to commit, but
	//     no reader, so you may send before your loop starts, and from the loop.
	//   - The channel has no buffer, so a select with a default case often fails even when nothing is pending. Use a timeout.
	//
	// The commit channel delivers the changes of all subscribers, in one order:
	//
	//   - The receiver owns the bytes. Small changes share allocations of up to 14 KiB, so copy what you keep for long.
	//   - A nil is not a change. It means: call the SnapshotConsumer, and replace your copy with its result.
	//   - The channel buffers 64 changes or 4 MiB, and at least one change. A slow reader delays only its own
	//     subscription, which reports ErrSlowConsumer after 10 s.
	//
	// The error channel delivers warnings, and a *ProposalError for each change that did not commit or may not have:
	//
	//   - Always read it. Unread proposal errors count against Config.WindowBytes, and finally block the propose
	//     channel. So do not send a change again from the goroutine that reads the errors.
	//   - CopyCat drops the oldest unread warnings. It keeps proposal errors, ErrUndelivered, and the reason why the
	//     subscription ended, such as ErrDeleted, ErrRebuilt or ErrReplicaStopped.
	//
	// To unsubscribe, close the propose channel, once, when no goroutine sends on it any more. Keep reading both other
	// channels, and keep answering each nil. CopyCat delivers or reports every change that you sent, which needs a quorum.
	// It reports ErrUndelivered if it could not deliver a committed change. It then closes the commit channel, and last the error channel.
	//
	// The channels close in the same order if the structure is deleted or rebuilt, and at Shutdown or Leave. Stop sending
	// when the commit channel closes. So that a loop which also sends can get that far, CopyCat accepts sends and reports them
	// as failed until you close the propose channel or your loop has taken no commit for five seconds. The error channel then
	// closes, and further sends block forever. If your loop can pause that long, select on the error channel beside each send.
	SubscribeToDataStructure(id *ID, provider SnapshotProvider) (chan<- []byte, <-chan []byte, <-chan error, SnapshotConsumer, error)

	// SubscribeToDataStructureWithStringID is SubscribeToDataStructure with the ID as text. It returns ErrMalformedID
	// if the text is not a valid ID.
	SubscribeToDataStructureWithStringID(id string, provider SnapshotProvider) (chan<- []byte, <-chan []byte, <-chan error, SnapshotConsumer, error)

	// Subscribe subscribes a [StateMachine] to a data structure. CopyCat calls the state machine, so the program needs no
	// loop that serves channels. A proposal can wait for its result, and reads can be linearizable. Changes continue
	// while a snapshot is written, and one call of Apply can take many changes.
	//
	// State machines and channels may subscribe to the same structure. Subscribe creates a structure, blocks and fails
	// in the same cases as SubscribeToDataStructure. To pass a context or options, use [SubscribeWith].
	Subscribe(id *ID, machine StateMachine) (*Subscription, error)

	// Status describes this node and its replicas. The caller owns the result. Roles and members are current, and log
	// positions may be some tenths of a second old. After Shutdown, Status returns the node's last state.
	//
	// It waits neither for the disk nor for other nodes. Its cost grows with the number of replicas on this node.
	Status() Status

	// DataStructureStatus returns what Status reports about one structure. Its cost does not grow with the number of
	// replicas on this node. It returns false if this node has no replica of the structure. Such a node knows at most
	// where the replicas are.
	DataStructureStatus(id *ID) (StructureStatus, bool)

	// WaitHealthy waits until every structure on this node could lose one of its nodes, such as this one. In a rolling
	// restart, call it before Shutdown, and again after the start. Subscribe before that second call, because
	// WaitHealthy does not wait for the program to subscribe. Only the command copycat wait does.
	//
	// The call covers each structure that has a replica on this node, had one that was quarantined as corrupt, or is
	// about to get one for a subscription. A structure is healthy when all of the following hold:
	//
	//   - Its leader has heard from enough voters within the last few seconds. A voter counts only if its node has told
	//     this node that its disk takes writes.
	//   - Those voters hold everything that was committed before the call.
	//   - The replica on this node holds those changes too.
	//
	// A structure with fewer than three voters, as in a cluster of two nodes, cannot lose a node. It counts as healthy
	// once it has all the voters that it can have.
	//
	// A voting node also waits for the structures whose missing voter it is going to replace. So when you replace
	// machines, wait for this call on each new machine before you replace the next one.
	//
	// A voting node of a standby site also waits until that site has a copy of every structure, unless the node is
	// drained. That wakes all quiesced structures, so do not use the call as a periodic probe.
	//
	// If ctx ends first, the error is an *UnhealthyError that lists what is missing. After Shutdown the error is
	// ErrClosed, which an *UnhealthyError may wrap.
	WaitHealthy(ctx context.Context) error

	// WriteMetrics writes this node's metrics to w, in the text format of Prometheus, and returns the error of w. Call it
	// from an HTTP handler of your own. The metrics' names begin with copycat_, and docs/reference/metrics.md says which
	// ones to watch.
	WriteMetrics(w io.Writer) error

	// Events subscribes to the future events of the structures that have a replica on this node. Up to buffer events wait
	// to be read, and that number is kept between 1 and 65,536. When the buffer is full, CopyCat drops the oldest event
	// and counts it. Call [EventSubscription.Close] to end the subscription. After Shutdown, Events returns a
	// subscription whose channel is closed already.
	Events(buffer int) *EventSubscription

	// Leave removes this node from its cluster permanently. It moves the node's leaderships and votes to other nodes.
	// When none of the node's replicas is a member of a Raft group any more, it calls Shutdown. That takes seconds, or as
	// long as the transfer of the largest snapshot to another node. Meanwhile Status shows what is left.
	//
	// Leave first ends this node's subscriptions, as Shutdown does. If every change that you have sent must be delivered,
	// close the propose channels before the call, and wait until the commit channels have closed.
	//
	// If no node can take over a vote, the structure continues with fewer voters. When three nodes become two, it keeps
	// one voter and one learner. Before Leave reduces a structure to one voter, it looks for a node that could take the
	// vote, and is down in a data center that still runs. It waits until such a node returns, is removed, or has been
	// forgotten by gossip.
	//
	// It fails in these cases:
	//
	//   - If ctx ends first, the error is a *LeaveError that lists what is still here. The node keeps running with its
	//     remaining replicas. To go on using it, subscribe again.
	//   - If no other node is alive, the error is a *LeaveError with ErrNoOtherNode. Nothing has changed, and the
	//     subscriptions continue.
	//   - If another call of Leave is in progress, the error is ErrLeaving. Calls that create a structure or subscribe
	//     get the same error meanwhile.
	//   - After Shutdown, the error is ErrClosed. If Shutdown interrupts the call, a *LeaveError wraps ErrClosed.
	Leave(ctx context.Context) error

	// Shutdown stops the node. The other nodes expect it to return, which they do not after Leave. They list it as down
	// until it is back, and list a NonVoting node as down at once.
	//
	// All subscriptions end, and report their unresolved proposals. When Shutdown returns, the node's goroutines have
	// ended, and its ports and files are free. There are two exceptions. The goroutine of memberlist's last probe may
	// remain for some seconds, which matters to tests that look for leaks. And if a propose channel is still open, its
	// error channel closes after Shutdown has returned.
	//
	// You may call Shutdown from a state machine, from a SnapshotProvider, or from the goroutine that reads a commit
	// channel. A second call does nothing, except that it waits for a call that is in progress.
	//
	// All of Shutdown's waits together end within 25 s. Only a lock that a copycat command holds through this node can
	// delay it further, until the command ends or the lock's TTL is over. Shutdown finishes the node's work in this order:
	//
	//  1. It gives the running handlers of Consume a second to finish, as Leave does.
	//  2. It cancels the loops of the ready-made structures (Consume, Election.Run and Lease.KeepAlive), and waits up to
	//     two seconds for them. It stops waiting for a loop whose structure has no quorum. Unfinished jobs and events are
	//     delivered again.
	//  3. It waits up to five seconds for what the ready-made structures have promised to finish in the background, such
	//     as an Ack whose context had ended.
	//  4. It gives pending changes up to two seconds to commit, unless their structure has no quorum. Within that time, a
	//     Digester that has written also commits its digest.
	//  5. It refuses new calls of [Call], and closes the sharded stores. It waits up to two seconds for those stores and
	//     for running call handlers.
	//  6. It expires the sessions that have a TTL, so that their locks pass on. It waits up to two seconds for that to commit.
	//  7. It closes its ports and files, and waits for each state machine's running call, such as Apply, Restore or the
	//     writing of a snapshot. You may then close what your state machines use. If a call still runs when the 25 s are
	//     over, Shutdown logs an error and returns. It skips this wait if a state machine or a provider has called it.
	//
	// It also waits in these cases:
	//
	//   - If a structure would lose its quorum with this node, because other voters are down or stop too, Shutdown has
	//     just enough votes moved to nodes that stay. It waits up to Config.VoteMoveTimeout for that, beside its other
	//     waits. If several nodes stop together, it also waits that long for a crashed node whose return would save a
	//     quorum. If a structure loses its quorum anyway, the log names it, and you must keep the node's disk. A node
	//     that stays then still gets a copy. An ordinary restart moves no votes. A move that makes a structure depend on
	//     one data center waits ten seconds, in case the whole cluster is stopping.
	//   - If a snapshot is due and no other node has a subscriber, Shutdown lets a subscriber here produce it, so that a
	//     program that runs only briefly does not replay a longer log at each start. It waits up to two seconds if other
	//     nodes run, and gives up on a subscriber that takes no change for a second.
	//   - If this node leads a structure that is about to get its third voter, Shutdown waits up to five seconds for that voter.
	//   - If voters are in distant data centers, it takes up to a second to transfer this node's leaderships.
	//   - If it is pinging a node that does not answer, it waits for that ping to time out.
	//   - If an error channel has unread errors, it waits for them to be read. That takes a second if nobody reads, and
	//     some seconds at most.
	//
	// Otherwise Shutdown does not wait for a loop to work off its last commits, or for a SnapshotProvider that blocks. It
	// does not wait for the rest of a snapshot that is being loaded: that call of the SnapshotConsumer returns ErrClosed.
	Shutdown()
}

// NewCopyCat starts a node.
//
// If the data directory has been in a cluster, the call reads the log, and asks the node's peers what was deleted
// meanwhile. It waits a few seconds at most for their answer. The node starts even if no peer answers, and finds its
// cluster again by itself.
//
// If the data directory is empty, the call waits up to Config.JoinTimeout for one of the peers. If none answers, it
// fails with ErrNoCluster, unless Config.Bootstrap lets it start a cluster. With Config.BootstrapExpect it waits without
// a time limit. Without peers, a node on loopback starts a cluster, and any other node needs Config.Bootstrap for that.
//
// The other errors are ErrConfig, ErrDataDir, ErrAddressInUse, ErrListen, ErrWrongCluster, ErrDuplicateNode, ErrDiskFull
// and ErrStorageFailed. ErrDataDir also wraps ErrLocked, ErrNewerFormat and the errors of the file system. After an
// error nothing is left running, and the directory can be used again.
func NewCopyCat(config *Config) (CopyCat, error) {
	return NewCopyCatContext(context.Background(), config)
}

// NewCopyCatContext is NewCopyCat, but stops waiting for DNS and peers when ctx ends, and returns
// ctx's error then. Once it has returned a node, ctx has no effect.
func NewCopyCatContext(ctx context.Context, config *Config) (CopyCat, error) {
	a := &api{events: new(eventBus)}
	if _, err := node.Start(ctx, (*nodeconfig.Config)(config), node.Owner{Event: a.events.tell, EndEvents: a.events.close, Attach: a.attach}); err != nil {
		return nil, err
	}
	return *a, nil
}

// api is the one implementation of CopyCat. It converts between the public types and those of the node.
// Encrypted, Existing and KeepOpen make copies with a keyring or rules. Copies with the same node, keyring and rules are equal.
type api struct {
	node.Handle
	node       *node.Node
	structures *lifecycle.Service
	events     *eventBus
	rules      subscribeRules
}

// attach connects the adapter with its node while that starts.
func (a *api) attach(n *node.Node) control.PublicAPI {
	a.Handle, a.node, a.structures = node.NewHandle(n, nil), n, n.Structures()
	return control.PublicAPI{
		Status: func(conditions []health.Condition) nodestatus.Status {
			return wireStatus(a.status(conditions), conditions)
		},
		Error: a.publicError,
	}
}

// publicError converts the engine's errors that list replicas.
func (a api) publicError(conditions []health.Condition, err error) error {
	if left, ok := errors.AsType[*raftgroup.UnhealthyError](err); ok {
		return &UnhealthyError{Structures: a.structureStatuses(left.Left), Conditions: publicConditions(conditions), Err: left.Err}
	}
	if left, ok := errors.AsType[*raftgroup.VacateError](err); ok {
		return &LeaveError{Structures: a.structureStatuses(left.Left), Also: left.Also, Err: left.Err}
	}
	return err
}

// WriteMetrics implements CopyCat.
func (a api) WriteMetrics(w io.Writer) error { return a.node.WriteMetrics(w) }

// Shutdown implements CopyCat.
func (a api) Shutdown() { a.node.Shutdown() }

// apiOf returns a copy of the adapter, whose keyring and rules the caller may change.
func apiOf(cc CopyCat) (api, error) {
	a, ok := cc.(api)
	if !ok {
		return api{}, fmt.Errorf("%w: %T was not returned by NewCopyCat", errors.ErrUnsupported, cc)
	}
	return a, nil
}

var _ ability.View[CopyCat] = api{}

// Unwrap returns the node without the keyring, for the shard map of a sharded store.
func (a api) Unwrap() CopyCat {
	a.Handle = node.NewHandle(a.node, nil)
	return a
}

// Plain returns the node without the keyring and the rules, for the shards of a sharded store.
func (a api) Plain() CopyCat {
	a.rules = subscribeRules{}
	return a.Unwrap()
}
