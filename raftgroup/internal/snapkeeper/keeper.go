package snapkeeper

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

// Keeper is what one replica knows of its group's snapshots. The zero value holds none. The replica's step owns it.
type Keeper struct {
	held     snapshot.Ref // named by a durable frame
	previous snapshot.Ref
	adopting snapshot.Ref // its frame is being written, if it is newer than held
	offered  snapshot.Ref // by Raft's leader, while its file is fetched

	fetch  fetch
	made   made
	newest newest
}

// Facts are what the replica knows when an event happens.
type Facts struct {
	Now       time.Time
	State     *grouplog.State // nil while the replica waits for its snapshot
	Self      id.Replica
	Node      id.Node
	Running   bool
	Failed    bool
	HasLeader bool
	DiskFull  bool // on this node
	Shortage  bool // the disk of a member is full
	Refusals  Refusals
	Gossip    Gossip
	Disk      Disk
}

// Gossip tells where the live nodes are.
type Gossip interface {
	LiveNode(id.Node) (_ api.Node, live bool)
}

// Disk answers the questions that may take a system call, so a Keeper asks them only when a rule needs the answer.
type Disk interface {
	// HasRoom reports whether so many bytes fit beside the reserve.
	HasRoom(bytes uint64) bool
	// Fits reports whether they fit at all.
	Fits(bytes int64) bool
	// SpaceForLog returns the free space that the node needs for a long log beside a snapshot of a size.
	SpaceForLog(size int64) uint64
	// FitsWAL reports whether the WAL can grow by so many bytes, and still be far from moving entries to the cold store.
	FitsWAL(bytes int64) bool
	// MayKeepLog reports whether the log after an index may stay while a member catches up.
	MayKeepLog(index uint64) bool
}

// HasSpaceForLog reports whether the node can afford a long log beside a snapshot of a size.
func (f Facts) HasSpaceForLog(size int64) bool {
	return !f.Shortage && !f.DiskFull && f.Disk.HasRoom(f.Disk.SpaceForLog(size))
}

// event collects the actions that follow from one event.
type event struct {
	*Keeper
	Facts
	actions []Action
}

func (e *event) do(actions ...Action) { e.actions = append(e.actions, actions...) }

// Load records the snapshots that a replica starts with.
func (k *Keeper) Load(held, previous snapshot.Ref) { k.held, k.previous = held, previous }

// Held returns the snapshot that a durable frame names, or zero.
func (k *Keeper) Held() snapshot.Ref { return k.held }

// Previous returns the snapshot before that, if its file is still kept.
func (k *Keeper) Previous() snapshot.Ref { return k.previous }

// Adopting returns the snapshot whose frame is being written, and whether there is one.
func (k *Keeper) Adopting() (snapshot.Ref, bool) { return k.adopting, k.adopting.Index > k.held.Index }

// IsIdle reports whether no snapshot is to be fetched, installed or announced.
func (k *Keeper) IsIdle() bool {
	return k.fetch.wanted.Index == 0 && k.fetch.transfer == noTransfer && !k.made.exists() && k.offered.Index == 0
}

// IsRestorable reports whether Load would make an equivalent Keeper from the two snapshots that the replica's record
// names. The times of its last actions do not count: they are long past in a replica that has quiesced.
func (k *Keeper) IsRestorable(named [2]snapshot.Ref) bool {
	_, isAdopting := k.Adopting()
	hasFailures := k.fetch.failed != nil || k.fetch.misses > 0 || k.fetch.givenUp > 0
	return k.IsIdle() && !isAdopting && !hasFailures && k.newest == newest{} && named == [2]snapshot.Ref{k.held, k.previous}
}

// Requested follows a request for a snapshot in the log. isNew is false while the replica replays its log: the file
// that the request has asked for may then be here, and not named yet.
func (k *Keeper) Requested(f Facts, o *grouplog.Outcome, isNew bool) []Action {
	e := event{Keeper: k, Facts: f}
	k.newest.required = k.newest.required || o.Required
	if o.OK && isNew {
		e.makeRoom(k.held.Size)
	}
	return e.actions
}

// Announced follows an announcement in the log. A replica that lacks the file fetches it, unless it may skip it.
func (k *Keeper) Announced(f Facts, o *grouplog.Outcome) []Action {
	e := event{Keeper: k, Facts: f}
	e.classify(o.Optional)
	e.want(o.Announce, o.Node)
	return e.actions
}

// Rebuilt follows the rebuild of the group from one replica. The holders of the announced snapshot may be lost.
func (k *Keeper) Rebuilt() []Action {
	e := event{Keeper: k}
	e.setWanted(snapshot.Ref{})
	k.newest = newest{}
	return e.actions
}

// adopt has a frame name a snapshot whose file is complete here.
func (e *event) adopt(ref snapshot.Ref, state *grouplog.State) {
	if e.Failed || ref.Index <= max(e.held.Index, e.adopting.Index) || ref.Index > e.State.Index {
		return
	}
	e.adopting = ref
	e.do(Pin{ref}, Adopt{ref, state})
}

// Adopted follows the frame of an Adopt, once it is durable.
func (k *Keeper) Adopted(ref snapshot.Ref) []Action {
	e := event{Keeper: k}
	e.hold(ref, k.held)
	return e.actions
}

func (e *event) hold(ref, previous snapshot.Ref) {
	e.held, e.previous, e.fetch.givenUp = ref, previous, 0
	e.do(Name{ref, previous}, Unpin{ref}, RemoveOld)
}

// Offered follows Raft's offer of a snapshot that is ahead of the log. The replica fetches one offer at a time.
func (k *Keeper) Offered(f Facts, ref snapshot.Ref, holder id.Node) []Action {
	if k.offered.Index != 0 {
		return nil
	}
	e := event{Keeper: k, Facts: f}
	k.offered = ref
	e.do(Pin{ref})
	e.dropMade() // which is older
	e.makeRoom(ref.Size)
	e.do(Fetch{ref, holder, ForOffer})
	return e.actions
}

// IsOffered reports whether the replica is fetching a snapshot for Raft's offer.
func (k *Keeper) IsOffered(ref snapshot.Ref) bool { return k.offered == ref }

// OfferFetched follows the end of that fetch, whatever its result. Its actions must wait until Raft has had the offer.
func (k *Keeper) OfferFetched() []Action {
	ref := k.offered
	k.offered = snapshot.Ref{}
	return []Action{Unpin{ref}}
}

// OfferFailed says why the offered snapshot was not passed to Raft.
func (k *Keeper) OfferFailed(ref snapshot.Ref, err error) []Action {
	e := event{Keeper: k}
	e.noteFailure(ref, err)
	return e.actions
}

// Installing follows Raft's acceptance of the offer. An older snapshot that arrives meanwhile must not follow its frame.
func (k *Keeper) Installing(ref snapshot.Ref) []Action {
	k.adopting = ref
	return []Action{Pin{ref}}
}

// Installed follows that frame, once it is durable. The log before the snapshot is gone, and so is the previous snapshot.
func (k *Keeper) Installed(ref snapshot.Ref) []Action {
	e := event{Keeper: k}
	if k.fetch.wanted.Index <= ref.Index {
		e.setWanted(snapshot.Ref{})
	}
	e.hold(ref, snapshot.Ref{})
	return e.actions
}

// DropPrevious lets go of all files but the held one. Only replicas that are still fetching the previous snapshot miss it.
func (k *Keeper) DropPrevious() []Action {
	k.previous = snapshot.Ref{}
	return []Action{FreeSpace}
}

// makeRoom drops the previous snapshot if the next one, of about a size, would not fit beside it.
// Without the next snapshot, the log would fill the disk permanently.
func (e *event) makeRoom(size int64) {
	if !e.Disk.HasRoom(spaceForNext(size)) {
		e.do(e.DropPrevious()...)
	}
}

// spaceForNext returns the disk space for the successor of a snapshot of a size, which may have grown by a quarter.
func spaceForNext(size int64) uint64 { return uint64(size + size/4) }
