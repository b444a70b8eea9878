package raftgroup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat/snapshot"
)

// snapshotFiles says which snapshot files of a group must stay: those that a
// frame names, and those that are on their way to that. Old files are removed
// by a job that runs some time after the step that made them old; what it
// keeps is therefore read here when it runs.
//
// Steps call pin, setNamed and unpin, which never wait for a disk. Whoever looks for
// a file that was pinned calls clear before.
type snapshotFiles struct {
	gone  atomic.Bool // the replica is being removed: it gets no file any more
	letGo atomic.Bool // dropPrevious let go of a file, which is to be removed before the next one is made
	lost  atomic.Bool // the replica cannot start without a file that no other one has, or a newer one

	sent  atomic.Uint64 // index of the last one that went to another node to its end
	paced atomic.Int64  // for how long makers here were held back, since this replica as the leader saw the last request

	disk sync.Mutex // held while a file is begun or finished, or old ones are removed; never by a step

	ended bool // nothing is removed any more; guarded by disk

	mu      sync.Mutex          // guards what follows, and is held over no I/O
	named   [2]SnapshotRef      // held and previous
	pinned  map[SnapshotRef]int // being fetched, or made and not announced: how many want it
	sending map[transfer]int    // how many are under way
}

// pin keeps a file that no frame names yet; unpin lets it go.
func (f *snapshotFiles) pin(ref SnapshotRef) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pinned == nil {
		f.pinned = make(map[SnapshotRef]int)
	}
	f.pinned[ref]++
}

func (f *snapshotFiles) unpin(ref SnapshotRef) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pinned[ref]--; f.pinned[ref] <= 0 {
		delete(f.pinned, ref)
	}
}

// setNamed notes what a durable frame names from now on.
func (f *snapshotFiles) setNamed(held, previous SnapshotRef) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.named = [2]SnapshotRef{held, previous}
}

// names tells what the newest durable frame names: held and previous.
func (f *snapshotFiles) names() [2]SnapshotRef {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.named
}

// errReplicaRemoved says that the replica for which a file is made has been removed.
var errReplicaRemoved = errors.New("replica was removed")

// change calls do, which begins a file or gives it its name, unless the replica is being removed.
func (f *snapshotFiles) change(do func() error) error {
	f.disk.Lock()
	defer f.disk.Unlock()
	if f.gone.Load() {
		return errReplicaRemoved
	}
	return do()
}

// removeAll removes all files, once gone is set: no other will come.
func (f *snapshotFiles) removeAll(store *snapshot.Store, local uint64) error {
	f.disk.Lock()
	defer f.disk.Unlock()
	return store.RemoveGroup(local)
}

// commit finishes a file and pins it, in one step as retain sees it.
func (f *snapshotFiles) commit(w *snapshot.Writer) (SnapshotRef, error) {
	var ref SnapshotRef
	err := f.change(func() (err error) {
		if ref, err = w.Commit(); err == nil {
			f.pin(ref)
		}
		return err
	})
	return ref, err
}

// retain removes every other file of the group. One that is pinned while it does
// may go too.
func (f *snapshotFiles) retain(store *snapshot.Store, local uint64) error {
	return f.remove(store.Retain, local)
}

// clear removes what came in vain of older files than the newest that must stay. Those that are
// complete stay: the log may have an announcement that this replica has not come to. When it
// returns, no file is being removed that was pinned before the call.
func (f *snapshotFiles) clear(store *snapshot.Store, local uint64) error {
	return f.remove(store.ClearPartial, local)
}

// remove calls others with the files that must stay.
func (f *snapshotFiles) remove(others func(uint64, ...SnapshotRef) error, local uint64) error {
	f.disk.Lock()
	defer f.disk.Unlock()
	if f.ended {
		return nil
	}
	return others(local, f.keep()...)
}

// stopRemoving has no file removed any more: somebody else says from now on which must stay,
// or nobody can tell. What retain has begun is over when it returns.
func (f *snapshotFiles) stopRemoving() {
	f.disk.Lock()
	defer f.disk.Unlock()
	f.ended = true
}

func (f *snapshotFiles) keep() []SnapshotRef {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.AppendSeq(slices.Clone(f.named[:]), maps.Keys(f.pinned))
}

// leftFiles are the snapshot files of a replica that an earlier process has left.
type leftFiles struct {
	local  uint64
	orphan bool // the log store does not know the replica: it was being seeded, or removed
}

// findFiles lists the replicas that have snapshot files. No local number is given out twice, so
// nobody will use those of orphans again. The files of replicas that were set aside stay, like their logs.
func findFiles(log LogStore, snaps *snapshot.Store) (found []leftFiles, _ error) {
	all, err := snaps.Groups()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	known := make(map[uint64]bool)
	for _, st := range log.Groups() {
		known[st.Group] = true
	}
	for _, s := range log.Suspects() {
		known[s.Group] = true
	}
	losses, _ := log.(interface{ MayHaveLost(local uint64) bool })
	for _, local := range all {
		if !known[local] && losses != nil && losses.MayHaveLost(local) {
			continue // the files may be all that is left of that replica
		}
		found = append(found, leftFiles{local, !known[local]})
	}
	return found, nil
}

// sweep removes the snapshot files of orphans, and what the end of the last process has left half
// written of others: the next snapshot of a group would remove that, but there may be no room for
// it. What was half fetched stays until something newer is fetched: its transfer may go on.
func (h *Host) sweep() {
	for _, f := range h.leftFiles {
		remove := h.snaps.ClearTemporary
		if f.orphan {
			remove = h.snaps.RemoveGroup
		}
		h.jobs.files.add(func() {
			if err := remove(f.local); err != nil {
				h.cfg.Logger.Warn("what is left of snapshots is not removed", "local", f.local, "orphan", f.orphan, "error", err)
			}
		})
	}
}

// retainSnapshots removes the files that no frame names any more.
func (h *Host) retainSnapshots(g *Group) {
	h.jobs.files.addOnce(g, func() { h.removeOldSnapshots(g) })
}

func (h *Host) removeOldSnapshots(g *Group) {
	if err := g.files.retain(h.snaps, g.localID); err != nil {
		g.log.Warn("old snapshots not removed", "error", err)
	}
}
