package snapkeeper

import (
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/snapshot"
)

const (
	fetchRetry = 2 * time.Second
	roomRetry  = 10 * fetchRetry // each attempt costs the log the files that it keeps for new segments
	// maxMisses is how often an announced snapshot is looked for in vain: for a minute or more.
	maxMisses = 30
	// busyRetry is the pause after a holder was too busy to send a snapshot: each attempt asks all members.
	busyRetry = 10 * time.Second
	// logFirst is how long an announced snapshot waits after an append that was not the last one.
	logFirst = 10 * time.Second
)

// transferState says what a replica is asking its peers for, apart from an offered snapshot.
type transferState uint8

const (
	noTransfer transferState = iota
	fetching                 // a file
	searching                // any snapshot that can replace the held one, which is lost
)

// fetch is the state of the snapshot that a replica wants.
type fetch struct {
	wanted   snapshot.Ref // announced and not held, or held with a file that is lost; zero: none
	holder   id.Node
	transfer transferState
	canFree  bool  // there was a previous snapshot to drop when the transfer began
	misses   int32 // how often in a row no other node had any of wanted, although there was a leader
	givenUp  int32 // how many snapshots were given up since one was held; after the second, the fault is not with them
	retryAt  time.Time
	logUntil time.Time    // until then, more of the log is taken to be on its way
	failed   *failedFetch // the last one; nil: none has
}

// failedFetch is a snapshot that a replica could not fetch or install.
type failedFetch struct {
	ref snapshot.Ref
	err error
}

// Tick retries the fetch of the wanted snapshot, when that is due.
func (k *Keeper) Tick(f Facts) []Action {
	e := event{Keeper: k, Facts: f}
	e.fetchWanted()
	return e.actions
}

// LogFollows notes an append that has left the replica behind the leader's commit index.
func (k *Keeper) LogFollows(now time.Time) { k.fetch.logUntil = now.Add(logFirst) }

// want has an announced snapshot fetched, unless the replica holds it or a newer one.
func (e *event) want(ref snapshot.Ref, holder id.Node) {
	if ref.Index > e.held.Index {
		e.setWanted(ref)
		e.fetch.holder, e.fetch.retryAt = holder, e.Now
	}
	if e.made.ref.Index <= ref.Index {
		e.dropMade()
	}
	e.fetchWanted()
}

// setWanted replaces the wanted snapshot. Its file stays, if it is here, until a frame names it.
func (e *event) setWanted(ref snapshot.Ref) {
	if ref.Index != 0 {
		e.do(Pin{ref})
	}
	if e.fetch.wanted.Index != 0 {
		e.do(Unpin{e.fetch.wanted})
	}
	if e.fetch.wanted, e.fetch.misses = ref, 0; e.fetch.failed != nil {
		e.do(ShowStatus)
	}
}

// MayFetch reports whether no transfer is in flight, and the pause after the last one is over.
func (k *Keeper) MayFetch(now time.Time) bool {
	return k.fetch.transfer == noTransfer && !now.Before(k.fetch.retryAt)
}

func (e *event) fetchWanted() {
	ref := e.fetch.wanted
	if ref.Index == 0 || !e.MayFetch(e.Now) || e.offered.Index != 0 { // the offered snapshot is newer
		return
	}
	if e.trySkip() {
		e.setWanted(snapshot.Ref{})
		e.fetch.failed = nil
		return
	}
	if ref.Index > e.held.Index && e.Now.Before(e.fetch.logUntil) && e.Disk.MayKeepLog(e.held.Index) {
		return // both may share a narrow link, and the log would fall behind further
	}
	e.fetch.transfer, e.fetch.canFree = fetching, e.previous.Index != 0
	e.do(Pin{ref}, Fetch{ref, e.fetch.holder, ForLog})
}

// Fetched takes the result of a Fetch for the log. The replica also adopts a snapshot that is no longer the newest.
// Otherwise it would never adopt one where each transfer takes longer than the group takes to make the next.
func (k *Keeper) Fetched(f Facts, ref snapshot.Ref, state *grouplog.State, err error) []Action {
	e := event{Keeper: k, Facts: f}
	k.endTransfer(f.Now)
	switch {
	case err == nil:
		if e.adopt(ref, state); k.fetch.wanted == ref {
			e.setWanted(snapshot.Ref{})
		}
	case k.fetch.wanted == ref:
		e.fetchFailed(ref, err)
	}
	e.do(Unpin{ref})
	return e.actions
}

func (k *Keeper) endTransfer(now time.Time) {
	k.fetch.transfer, k.fetch.retryAt = noTransfer, now.Add(fetchRetry)
}

func (e *event) fetchFailed(ref snapshot.Ref, err error) {
	e.do(Warn{Message: "snapshot not fetched, will try again", Index: ref.Index, Peer: e.fetch.holder, Err: err})
	failedBefore := e.HasFailed(ref)
	if e.noteFailure(ref, err); failedBefore && e.foundNoHolder(ref) {
		e.requestShared()
	}
	switch isFull := errors.Is(err, snapshot.ErrNoSpace); {
	case isFull || errors.Is(err, snapshot.ErrReceiving):
		e.fetch.misses = 0 // the fault is with this node, and others may have the file
		if isFull && !e.fetch.canFree {
			e.fetch.retryAt = e.Now.Add(roomRetry)
		}
	case ref == e.held:
		e.do(WantSnapshot) // if nobody has it any more, members that lag need another one
		e.replaceLost(failedBefore)
	case !errors.Is(err, snapfiles.ErrNothingCame):
		e.fetch.misses = 0
	case errors.Is(err, api.ErrBusy): // that node may have it, and all members of a large group want it
		e.fetch.retryAt = e.Now.Add(busyRetry)
	case e.HasLeader:
		e.fetch.misses++
	}
	if e.fetch.misses == maxMisses {
		e.setWanted(snapshot.Ref{}) // it is lost, so the leader requests another one
		e.fetch.givenUp++
	}
}

// noteFailure records why a snapshot was not fetched or installed.
func (e *event) noteFailure(ref snapshot.Ref, err error) {
	if ref == e.held {
		err = fmt.Errorf("%w: %w", api.ErrSnapshotLost, err)
	}
	e.fetch.failed = &failedFetch{ref, err}
	e.do(ShowError{err})
}

// HasFailed reports whether the last failure was that of a snapshot.
func (k *Keeper) HasFailed(ref snapshot.Ref) bool {
	return k.fetch.failed != nil && k.fetch.failed.ref == ref
}

// foundNoHolder reports whether the last attempt to fetch a snapshot has brought nothing, although no node was busy.
func (k *Keeper) foundNoHolder(ref snapshot.Ref) bool {
	return k.HasFailed(ref) && errors.Is(k.fetch.failed.err, snapfiles.ErrNothingCame) && !errors.Is(k.fetch.failed.err, api.ErrBusy)
}

// FetchError returns the last failure, as long as that snapshot or a newer one is still missing.
func (k *Keeper) FetchError() error {
	if f := k.fetch.failed; f != nil && (k.held.Index < f.ref.Index || k.fetch.wanted == f.ref) {
		return f.err
	}
	return nil
}

// Prefetch follows a neighbor's request to fetch a snapshot that this replica may have skipped.
func (k *Keeper) Prefetch(f Facts, ref snapshot.Ref) []Action {
	e := event{Keeper: k, Facts: f}
	newest := f.State.Announced.Ref
	if ref == newest && ref.Index > k.held.Index {
		e.takeNewest()
	}
	skippedEarlier := ref.Index > k.held.Index && ref.Index < newest.Index
	if skippedEarlier && k.IsNewestOptional() && k.fetch.wanted.Index == 0 { // as a spare
		e.do(WakeLeader)
		e.want(ref, id.Node{})
	}
	return e.actions
}

// Lacks reports whether the replica neither holds nor wants a snapshot at or after an index.
func (k *Keeper) Lacks(index uint64) bool { return index > max(k.fetch.wanted.Index, k.held.Index) }

// WantAgain has a snapshot fetched that the replica had given up, because it replaces corrupt entries.
func (k *Keeper) WantAgain(f Facts, ref snapshot.Ref) []Action {
	e := event{Keeper: k, Facts: f}
	e.want(ref, k.fetch.holder)
	return e.actions
}
