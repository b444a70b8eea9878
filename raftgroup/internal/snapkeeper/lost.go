package snapkeeper

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
)

// Corrupt says that the file of a snapshot could not be read. If that is the held one, the replica fetches it again,
// however long it takes to reach another holder, unless a newer snapshot is on its way.
func (k *Keeper) Corrupt(f Facts, ref snapshot.Ref, cause error) []Action {
	if k.held != ref || k.fetch.transfer != noTransfer {
		return nil
	}
	e := event{Keeper: k, Facts: f}
	e.do(ShowError{cause})
	if k.fetch.wanted.Index < ref.Index {
		e.setWanted(ref)
		k.fetch.holder, k.fetch.retryAt = f.State.Announced.Node, f.Now
	}
	e.makeRoom(ref.Size) // the file stays until another copy is here
	e.fetchWanted()
	return e.actions
}

// Missing says that the file of a snapshot has disappeared.
func (k *Keeper) Missing(f Facts, ref snapshot.Ref) []Action {
	if f.Failed || k.fetch.wanted.Index != 0 {
		return nil
	}
	return k.Corrupt(f, ref, api.ErrSnapshotLost)
}

// IsHeldMissing reports whether the replica has no usable file of the snapshot that it holds, or holds none.
func (k *Keeper) IsHeldMissing() bool { return k.fetch.wanted == k.held }

// replaceLost follows a failed attempt to get the held snapshot again. Where snapshots are optional, no other node need
// have it. The replica then takes the newest one or, if that is the lost one and the failure repeats, an older one.
func (e *event) replaceLost(failedBefore bool) {
	switch {
	case !e.Running || !e.IsNewestOptional():
	case e.State.Announced.Ref.Index > e.held.Index:
		e.takeNewest()
	case failedBefore:
		e.search(e.held)
	}
}

func (e *event) search(lost snapshot.Ref) {
	e.fetch.transfer = searching
	e.do(Search{lost})
}

// SearchEnded follows a Search that has not restarted the replica.
func (k *Keeper) SearchEnded(now time.Time) { k.endTransfer(now) }

// FetchToStart gets the snapshot without which the replica cannot start. It needs MayFetch.
func (k *Keeper) FetchToStart(ref snapshot.Ref) []Action {
	k.fetch.transfer = fetching
	return []Action{Fetch{Ref: ref, Purpose: ForStart}}
}

// StartFetched takes the result of that fetch. After a success, the replica calls Load.
func (k *Keeper) StartFetched(now time.Time, ref snapshot.Ref, err error) []Action {
	e := event{Keeper: k}
	if k.endTransfer(now); err != nil {
		e.do(ShowError{err})
		e.search(ref)
	}
	return e.actions
}

// spareRetry is the pause after a check that found no spare snapshot.
const spareRetry = 5 * time.Second

// spareCheck is the last check of the first invariant. Shared snapshots are everywhere, and a voter that takes an
// optional one normally keeps the log after the last shared one. A replica that has joined or caught up from an optional
// snapshot never had that log. It checks whenever its snapshot or the live voters change, and has one voter fetch a copy.
type spareCheck struct {
	held    uint64
	voters  uint64    // a hash of the live ones
	retryAt time.Time // zero unless it has failed
}

// MayNeedSpare reports whether the held snapshot is an optional one.
func (k *Keeper) MayNeedSpare() bool { return k.IsNewestOptional() && k.held.Index > k.SharedIndex() }

// CheckSpare starts a check if one is due. It needs MayNeedSpare. first is the first index of the replica's log.
func (k *Keeper) CheckSpare(f Facts, first uint64) []Action {
	reliesOnNeighbor := !f.isVoter(f.Self) && f.hasLocalVoter()
	if first <= k.SharedIndex()+1 || reliesOnNeighbor {
		return nil
	}
	check := spareCheck{held: k.held.Index}
	var remote, local []id.Node
	for _, voter := range f.State.Conf.GetVoters() {
		node := f.State.Members[id.Replica(voter)]
		if _, live := f.Gossip.LiveNode(node); !live || node == f.Node {
			continue
		}
		check.voters = 31*check.voters + voter
		if f.isNear(node) {
			local = append(local, node)
		} else {
			remote = append(remote, node)
		}
	}
	last := k.newest.spare
	retryDue := !last.retryAt.IsZero() && !f.Now.Before(last.retryAt)
	if check.held == last.held && check.voters == last.voters && !retryDue {
		return nil
	}
	if len(remote) == 0 {
		remote = local
	}
	k.newest.spare = check
	return []Action{EnsureSpare{Nodes: remote, From: first - 1, Held: k.held, Voters: check.voters}}
}

// SpareMissing follows an EnsureSpare that has failed.
func (k *Keeper) SpareMissing(now time.Time) {
	if k.IsNewestOptional() {
		k.newest.spare.retryAt = now.Add(spareRetry)
	}
}
