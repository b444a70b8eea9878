// Package copycat replicates data structures between programs, across machines and data centers. A
// program keeps its map, queue or index in its own memory. CopyCat delivers every change to all
// subscribers of the structure in one order and exactly once, after a majority has it on disk. Each
// structure is a Raft group of its own, and there is no server to run.
//
// # Starting a node
//
// [NewCopyCat] starts a node from a [Config], usually one per program, each with its own data directory.
// Begin with [DefaultConfig], or read flags and the environment with [Config.ParseFlags].
// [CopyCat.Shutdown] stops the node for a restart, and [CopyCat.Leave] removes it from the cluster.
//
// # Replicating data
//
// The first subscriber creates a structure. [NamedID] gives all programs the same ID for a name.
// Choose the first of these that fits:
//
//   - The ready-made structures below [github.com/copycat-replication/copycat/structures] need no
//     replication code: a map, a sharded store, a lock, a leader election, a membership group, a
//     queue, an event log and a single value.
//   - [TypedMachine] replicates a Go value of your own, given one function that applies a change.
//   - A [StateMachine], passed to [SubscribeWith], controls its own encoding and streams its snapshots. It can
//     add timers ([TimerHandler]), sessions ([SessionObserver]), events ([Feed]) and its own storage ([Durable]).
//   - [CopyCat.SubscribeToDataStructure] exchanges changes as bytes over channels.
//
// A replicated counter:
//
//	counter, err := copycat.TypedMachine[int, int, int]{
//		Apply: func(sum *int, add int, _ copycat.Commit) int { *sum += add; return *sum },
//	}.Subscribe(ctx, cc, copycat.NamedID("visits"))
//	if err != nil {
//		return err
//	}
//	sum, err := counter.Propose(ctx, 1)
//
// A promotion, a recovery or an undo ends subscriptions. A long-running program opens them through [KeepOpen].
//
// Reads are local, and a [ReadLevel] says how current they must be. Package
// [github.com/copycat-replication/copycat/copycattest] checks state machines and starts clusters for tests.
//
// # Operating
//
// [Backup] streams the structures of a running cluster. [Restore] turns a backup into a new cluster, and
// [RestoreStructure] brings one structure back into a running one. [ReplaceStructure] undoes writes to a live
// structure. [CopyCat.Status], [CopyCat.WaitHealthy],
// [CopyCat.Events] and [CopyCat.WriteMetrics] report on a node, and package
// [github.com/copycat-replication/copycat/admin] serves a status page. With [WithKeyring] or
// [Encrypted], nodes and backups hold only ciphertext.
//
// # Guarantees
//
// Every subscriber sees the same sequence of changes, of which a prefix may be replaced by a snapshot. A
// proposal appears in it once or never, and the proposer is told if it never will or if that is unknown.
// docs/README.md is the index of the manual, and docs/faults.md says what each fault does.
package copycat

import (
	"context"
	"io"

	"github.com/copycat-replication/copycat/id"
)

// ID names a data structure: a ULID, printed as 26 characters. See [id.Structure].
type ID = id.Structure

// ParseID reads the 26 characters of a data structure's ID, strictly: anything
// else is [ErrMalformedID]. Upper and lower case mean the same.
func ParseID(s string) (*ID, error) {
	structure, err := id.ParseStructure(s)
	if err != nil {
		return nil, err
	}
	return &structure, nil
}

// SnapshotProvider serializes the subscriber's data structure. CopyCat calls it
//
//   - once at the start of the very first subscription of a structure, from a
//     goroutine of its own, before anything is delivered: what the program had
//     before becomes the base that everybody starts from, 32 MiB at most
//     (ErrBaseTooLarge: it is asked again);
//   - once at the start of another subscription, in the same way, as long as the
//     structure has no snapshot, or an empty one: if the program holds something,
//     it has to be replaced by what everybody starts from, even if that is
//     nothing, and only the provider can tell. Its bytes are not used. One that
//     fails counts as one that holds something;
//   - inside a call of the SnapshotConsumer, on the goroutine that called: by
//     then the consumer has applied exactly the commits before the nil.
//
// Never two calls at a time for one subscription. So it may read the data
// without a lock, as long as nobody but the receiving goroutine changes them, and
// it must not want a lock that the goroutine holds while it calls the
// SnapshotConsumer. A nil is no bytes, like an empty slice.
//
// The bytes belong to CopyCat from then on, and must not be changed: those of the
// first two kinds of calls permanently; those of the third are what the call of the
// SnapshotConsumer returns, to whose caller they belong then.
//
// An error, or a panic, goes to the error channel as [ErrProvider]. Who was to
// bring the base is asked again, as long as there is none. Inside a
// SnapshotConsumer, that returns the newest snapshot that exists, and the commits
// after it are delivered again. A provider that does not return holds up this
// subscription alone: see [ErrProviderSlow].
type SnapshotProvider func() ([]byte, error)

// SnapshotConsumer returns the bytes to load: to be called once for each nil
// on the commit channel, by the goroutine that received it, when all commits
// before the nil are applied and before it receives anything else. Nothing
// follows a nil until the call has returned. The bytes belong to the caller; none
// is an empty slice. It waits for the provider, or for the disk, or until the
// snapshot has come from another node.
//
// Before the nil has been received, and for the second time, it returns
// [ErrNoSnapshotDue], and changes nothing. After the subscription has ended it
// returns [ErrClosed], perhaps also for a nil that was received before.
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

	// SubscribeToDataStructure subscribes to a data structure, and creates it
	// if there never was one of that ID; one that was deleted is ErrDeleted. It
	// returns at once where this node knows the structure, whether or not it has a
	// quorum; a structure that nobody knows is created, with the defaults of all
	// options, which waits up to Config.JoinTimeout (ErrCatalogUnavailable,
	// ErrNoNodes). A node that has not heard of a deletion yet may return no error,
	// and say ErrDeleted on the error channel. Other errors: ErrNoProvider,
	// ErrMalformedID (nil, zero, or that of CopyCat's own catalog), ErrLeaving,
	// ErrClosed. After an error all else that it returns is nil.
	//
	// A program may subscribe several times to one structure: each subscription has
	// channels, and a provider, of its own, and gets everything.
	//
	// The propose channel takes changes, from any number of goroutines. The bytes
	// belong to CopyCat from then on: do not change them. An empty change is
	// delivered as an empty one; a nil is refused (ErrNilProposal). Sending blocks
	// while more than Config.WindowBytes are pending and 256 more changes
	// wait in the channel; without a quorum, until there is one.
	//
	// Closing the propose channel unsubscribes. As with any channel, nobody may send
	// on it any more, and it is closed once. The commit channel closes when all that
	// was sent is settled, for which it needs a quorum, and what is committed of it
	// was received, or else with ErrUndelivered. So go on receiving, from both
	// channels, until they are closed, and go on applying and answering a nil: where a
	// snapshot is due, this subscription may be the one to make it before it ends.
	//
	// After Shutdown (and Leave) nobody receives from the propose channel: what
	// still fits into it is lost silently, and then sending blocks forever.
	// So stop sending before, or when the commit channel closes.
	//
	// The commit channel hands out all changes in their order; the slices belong to the
	// receiver, who copies what is to stay for long: small ones share allocations of up to 14 KiB.
	// A nil is no change: see SnapshotConsumer. Not reading it delays this
	// subscription alone, and gives a warning (ErrSlowConsumer) on the error channel after a
	// while; 64 changes of together 4 MiB wait in it, or one that is larger.
	//
	// The error channel hands out *ProposalError for proposals that were not
	// committed, or may not have been, and warnings. It is closed after the
	// commit channel. When it is not read, the oldest warnings are dropped;
	// errors about proposals are kept, and fill the propose channel's window, so that
	// the goroutine which reads them must not wait to propose them again. Kept is also why the subscription ended (ErrDeleted, ErrRebuilt,
	// ErrReplicaStopped after a failed disk), and that not all was delivered
	// (ErrUndelivered). Shutdown waits for no reader.
	//
	// When the structure is deleted, the error channel says ErrDeleted, and both
	// close, the error channel last; what is sent until the commit channel closes is
	// reported, and sending after that blocks forever, as after Shutdown.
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
	// learner. Subscriptions of this node end at once, as by Shutdown: close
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

	// Shutdown ends the node, and moves nothing: it is for a restart (Leave is permanent),
	// and for the last node of a cluster. Subscriptions end, with their unresolved proposals
	// reported; when it returns, goroutines have ended and ports and files are free. It
	// waits for unread errors to be read, a second if nobody reads and some seconds at most,
	// but not for a SnapshotProvider that blocks, nor for the rest of a snapshot that is being
	// loaded: that SnapshotConsumer returns ErrClosed. The goroutine of a consumer may
	// call it, and a provider. Calling it again does nothing, but waits for a call that is
	// in progress. The other nodes take the node for crashed, until it is back. One goroutine
	// may stay for some seconds, which matters to tests that look for leaks: memberlist's last probe.
	//
	// It first waits up to five seconds for what the ready-made structures have promised to finish
	// in the background, such as an Ack whose context had ended. Then sessions with a TTL expire,
	// so that their locks pass on. Shutdown waits up to two seconds for that to commit.
	Shutdown()
}
