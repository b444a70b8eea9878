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
	// NewDataStructureID makes an ID that nobody else makes. Nothing is
	// created by it; the first subscription, or AllocateNewDataStructure, does.
	NewDataStructureID() (*ID, error)

	// AllocateNewDataStructure creates a data structure with options, and
	// returns its ID. It waits up to Config.JoinTimeout for the catalog
	// (ErrCatalogUnavailable), and for nodes that the options allow (ErrNoNodes).
	// If an ID comes with an error, the structure may exist all the same, or may
	// yet: after one of these two, try again with CreateDataStructure, that ID and a new
	// context each time, until it returns nil or ErrExists. Other errors, which
	// would only come again: ErrInvalidOptions, ErrLeaving, ErrClosed.
	AllocateNewDataStructure(opts ...AllocationOption) (*ID, error)

	// AlterDataStructure changes options of a data structure; those that are not
	// given stay. The change is a committed entry of the structure's own group:
	// the group's leader moves replicas to where they belong by then, which may
	// take a while. It waits until the change is committed or ctx ends; then it
	// may still happen. Errors: ErrInvalidOptions, ErrDeleted, ErrUnknownStructure,
	// ErrMalformedID, ErrClosed, ctx.Err(), each wrapped.
	//
	// A sharded store is altered with all its shards, which needs the catalog's quorum too (ErrUnknownShards).
	// After an error only some may have changed, which ConditionPartlyAltered reports: repeat the call.
	AlterDataStructure(ctx context.Context, id *ID, opts ...AllocationOption) error

	// CreateDataStructure creates a data structure of a given ID: ErrExists if
	// there is one, whose options may be others, since whoever subscribes first creates it with the
	// defaults. It is the only way back for an ID that was deleted: the new
	// structure is empty, and has nothing of the old one. It waits until ctx ends
	// for the catalog (ErrCatalogUnavailable), and for nodes that the options allow
	// (ErrNoNodes); then it may still be created, and ErrExists is what trying again
	// gives. Other errors: ErrInvalidOptions, ErrMalformedID, ErrLeaving, ErrClosed.
	CreateDataStructure(ctx context.Context, id *ID, opts ...AllocationOption) error

	// DeleteDataStructure deletes a data structure, permanently and for everybody:
	// each subscription gets ErrDeleted at once, and its channels close when what was
	// committed before has been delivered. One that needs more than a minute for that
	// is cut short, with ErrUndelivered; one on a node that is away at the time ends with
	// what its node has. Replicas and files go on all nodes, also
	// on those that are away at present, once they are back; but superseded replicas stay, and the
	// log's files are not erased (docs/limits.md). Subscribing to the ID
	// fails with ErrDeleted from then on, until CreateDataStructure.
	// It needs a quorum of the structure and one of the catalog, and waits for both
	// until ctx ends; then the structure may be deleted or not. Deleting what is
	// deleted changes nothing. Errors: ErrUnknownStructure, ErrMalformedID, ErrClosed;
	// when ctx ends ErrCatalogUnavailable, or ctx.Err() alone if it is the structure
	// that has no quorum.
	//
	// A sharded store is deleted with all its shards (ErrUnknownShards). After an error, repeat the call:
	// some of them may be gone.
	DeleteDataStructure(ctx context.Context, id *ID) error

	// DataStructures lists all data structures of the cluster, in the order of
	// their IDs. It needs a quorum of the catalog, and waits for it until ctx
	// ends (ErrCatalogUnavailable); everything else goes on without one.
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
	// when the commit channel closes. So that a loop which also sends can get that far, sends are still taken and reported
	// while it works off the last commits, and for up to three seconds after that, or half a second at Shutdown and Leave. The error
	// channel then closes, and further sends block forever. If your loop can pause for seconds, select on the error channel beside each send.
	SubscribeToDataStructure(id *ID, provider SnapshotProvider) (chan<- []byte, <-chan []byte, <-chan error, SnapshotConsumer, error)

	// SubscribeToDataStructureWithStringID is SubscribeToDataStructure with
	// the ID as text: ErrMalformedID if it is none.
	SubscribeToDataStructureWithStringID(id string, provider SnapshotProvider) (chan<- []byte, <-chan []byte, <-chan error, SnapshotConsumer, error)

	// Subscribe subscribes to a data structure with a StateMachine, which CopyCat
	// calls, instead of channels, which the program serves: a proposal can wait for its
	// result, reads can be linearizable, snapshots are written while changes go on, and
	// many changes are taken by one call. Both kinds may subscribe to the same structure.
	// As for the rest it is SubscribeToDataStructure, with the same errors.
	Subscribe(id *ID, machine StateMachine) (*Subscription, error)

	// Status says how this node and its replicas do. It waits neither for the disk
	// nor for other nodes; its cost grows with the number of replicas here. What it
	// returns belongs to the caller. Roles and members are those of now, positions may be
	// some tenths of a second old. After Shutdown it goes on to tell what it was.
	Status() Status

	// DataStructureStatus is what Status says of one structure, at a cost that does not
	// grow with the number of replicas here. False: this node has no replica of it, and
	// knows nothing of the structure but where others are.
	DataStructureStatus(id *ID) (StructureStatus, bool)

	// WaitHealthy returns when every structure that has a replica on this node, had one that
	// was quarantined as corrupt, or is to get one for a subscription, could do without one of
	// its nodes, this one for instance: its leader has heard enough voters, within the last
	// seconds, and they hold what was committed before the call; so does the replica here.
	// A voting node also waits for the structures that lack a voter which it is to take over,
	// so the call on a replacement is the gate for replacing the next machine.
	// A voter counts only if its node has told this one that its disk takes writes.
	// On a voting node of a standby site that is not drained, it also waits until that site has a
	// copy of every structure. That wakes all quiesced structures, so do not use it as a periodic probe.
	// Call it before Shutdown in a rolling restart, and after the start, when the program
	// has subscribed: for that only the command copycat wait waits. Structures with fewer than
	// three voters, as in a cluster of two nodes, cannot do without one, and count as healthy
	// with all they can have. It waits until ctx ends: then it returns an *UnhealthyError with
	// what is missing. ErrClosed after Shutdown, or in an *UnhealthyError.
	WaitHealthy(ctx context.Context) error

	// WriteMetrics writes the metrics of this node to w, in the text format that
	// Prometheus and others read: mount it in an HTTP handler of yours. Its names begin
	// with copycat_, and docs/reference/metrics.md says which to watch. It returns w's error.
	WriteMetrics(w io.Writer) error

	// Events subscribes to what happens to the structures of which this node
	// holds a replica, from now on. buffer is how many events wait to be read (1
	// at least, 65,536 at most): above, the oldest are dropped and counted. Close
	// ends it. After Shutdown its channel is closed from the beginning.
	Events(buffer int) *EventSubscription

	// Leave takes the node out of its cluster permanently: leaderships and voters
	// move to other nodes first, and Shutdown follows when none of its replicas is
	// a member of any group. Where no node can take a voter's place the structure
	// goes on with fewer voters: 3 nodes that become 2 keep one voter and one
	// learner. Before it leaves a structure with one voter, it waits for a node that
	// is down in a running data center and could take the place, until that one
	// returns, is removed, or has been forgotten by gossip.
	// Subscriptions of this node end first, as by Shutdown: close
	// their propose channels before, and wait for the end of their commit channels,
	// if everything that was sent is to be delivered.
	//
	// It waits until that is done: for seconds, or as long as the largest
	// snapshot takes to another node. Status shows what is left. When ctx ends
	// first it returns a *LeaveError with what is still here, and the node goes
	// on, with the replicas that it has: subscribe again, if it is to be used. If no
	// other node is alive nothing is done, and its subscriptions go on too: a
	// *LeaveError with ErrNoOtherNode. ErrLeaving: another call is in progress, as
	// creating and subscribing say meanwhile. ErrClosed after Shutdown, or, in a
	// *LeaveError, when that came first.
	Leave(ctx context.Context) error

	// Shutdown ends the node. Unlike after Leave, the others expect it back.
	//
	// If a structure would lose its quorum with this node, because other voters stop too or are down, Shutdown has just
	// enough votes moved to nodes that stay. It waits up to Config.VoteMoveTimeout for that, beside its other waits. If
	// that time ends first, the log names the structures, and the node's disk must be kept. An ordinary restart moves nothing.
	//
	// All waits together end within 25 s. Only a lock that a copycat command holds through this node can delay Shutdown
	// further, until the command ends or its TTL is over.
	//
	// Subscriptions end, with their unresolved proposals
	// reported; when it returns, goroutines have ended and ports and files are free. It
	// waits for unread errors to be read, a second if nobody reads and some seconds at most,
	// but not for a SnapshotProvider that blocks, nor for the rest of a snapshot that is being
	// loaded: that SnapshotConsumer returns ErrClosed. The goroutine of a consumer may
	// call it, and a provider. Calling it again does nothing, but waits for a call that is
	// in progress. The other nodes list the node as down until it is back, a NonVoting node at once. One goroutine
	// may stay for some seconds, which matters to tests that look for leaks: memberlist's last probe.
	//
	// It first gives the running handlers of Consume a second to finish, as Leave does. It then cancels the ready-made
	// structures' loops (Consume, Election.Run and Lease.KeepAlive), and waits up to two seconds for them. Unfinished
	// jobs and events are delivered again. Shutdown stops waiting for a loop whose structure has no quorum.
	// It waits up to five more seconds for what the ready-made structures have promised to finish
	// in the background, such as an Ack whose context had ended. Changes that were sent and are pending then get up to
	// two seconds to commit, unless their structure has no quorum. It then refuses new calls of [Call], closes the
	// sharded stores, and waits up to two seconds for those and for running call handlers. Then sessions with a TTL expire,
	// so that their locks pass on. Shutdown waits up to two seconds for that to commit.
	// A structure that is led here and is about to get its third voter has up to five seconds for that.
	// If voters are in distant data centers, it also takes up to a second to transfer this node's leaderships.
	// It does not wait for a loop to work off its last commits. If a propose channel is still open, its error channel may close after Shutdown returns.
	Shutdown()
}

// NewCopyCat starts a node. On a data directory that has been in a cluster it
// returns when its log is read and it has asked its peers, for a few seconds at most, what was deleted
// meanwhile. It needs no peer for that, and finds the cluster again by itself. On an empty one it waits up to
// Config.JoinTimeout for one of its peers: ErrNoCluster if none answers, unless
// Config.Bootstrap lets it start a cluster then. With Config.BootstrapExpect it waits without a time limit.
// Without peers, a node on loopback starts a cluster, and any other node needs Config.Bootstrap for that.
//
// Other errors: ErrConfig, ErrDataDir (which ErrLocked, ErrNewerFormat and
// errors of the file system come wrapped in), ErrAddressInUse, ErrListen,
// ErrWrongCluster, ErrDuplicateNode, ErrDiskFull and ErrStorageFailed. After an error nothing is left running, and the
// directory can be used again.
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
