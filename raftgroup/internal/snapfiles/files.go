package snapfiles

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/snapshot"
)

// Files says which snapshot files of a group must stay: those that a
// frame names, and those that are on their way to that. Old files are removed
// by a job that runs some time after the step that made them old; what it
// keeps is therefore read here when it runs.
//
// Steps call pin, setNamed and unpin, which never wait for a disk. Whoever looks for
// a file that was pinned calls clear before.
type Files struct {
	Gone  atomic.Bool // the replica is being removed: it gets no file any more
	LetGo atomic.Bool // dropPrevious let go of a file, which is to be removed before the next one is made or fetched
	Lost  atomic.Bool // the replica cannot start without a file that no other one has, or a newer one

	Sent  atomic.Uint64 // index of the last one that went to another node to its end
	Paced atomic.Int64  // for how long makers here were held back, since this replica as the leader saw the last request

	disk iolock.Mutex // held while a file is begun or finished, or old ones are removed; never by a step

	ended bool // nothing is removed any more; guarded by disk

	mu      sync.Mutex           // guards what follows, and is held over no I/O
	named   [2]snapshot.Ref      // held and previous
	pinned  map[snapshot.Ref]int // being fetched, or made and not announced: how many want it
	sending map[transfer]sending
}

// Pin keeps a file that no frame names yet; unpin lets it go.
func (f *Files) Pin(ref snapshot.Ref) {
	f.mu.Lock()
	defer f.mu.Unlock()
	lazymap.Put(&f.pinned, ref, f.pinned[ref]+1)
}

// Unpin undoes one Pin.
func (f *Files) Unpin(ref snapshot.Ref) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pinned[ref]--; f.pinned[ref] <= 0 {
		delete(f.pinned, ref)
	}
}

// IsPinned reports whether a file is pinned.
func (f *Files) IsPinned(ref snapshot.Ref) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pinned[ref] > 0
}

// SetNamed notes what a durable frame names from now on.
func (f *Files) SetNamed(held, previous snapshot.Ref) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.named = [2]snapshot.Ref{held, previous}
}

// Names tells what the newest durable frame names: held and previous.
func (f *Files) Names() [2]snapshot.Ref {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.named
}

// errReplicaRemoved says that the replica for which a file is made has been removed.
var errReplicaRemoved = errors.New("replica was removed")

// change calls do, which begins a file or gives it its name, unless the replica is being removed.
func (f *Files) change(do func() error) error {
	f.disk.Lock()
	defer f.disk.Unlock()
	if f.Gone.Load() {
		return errReplicaRemoved
	}
	return do()
}

// RemoveAll removes all files, once gone is set: no other will come.
func (f *Files) RemoveAll(store *snapshot.Store, local uint64) error {
	f.disk.Lock()
	defer f.disk.Unlock()
	return store.RemoveGroup(local)
}

// commit finishes a file and pins it, in one step as retain sees it.
func (f *Files) commit(w *snapshot.Writer) (snapshot.Ref, error) {
	var ref snapshot.Ref
	err := f.change(func() (err error) {
		if ref, err = w.Commit(); err == nil {
			f.Pin(ref)
		}
		return err
	})
	return ref, err
}

// retain removes every other file of the group. One that is pinned while it does
// may go too.
func (f *Files) retain(store *snapshot.Store, local uint64) error {
	f.disk.Lock()
	defer f.disk.Unlock()
	f.LetGo.Store(false) // under the lock: a new file that no longer sees it waits for this removal
	return f.removeLocked(store.Retain, local)
}

// clear removes what came in vain of older files than the newest that must stay. Those that are
// complete stay: the log may have an announcement that this replica has not come to. When it
// returns, no file is being removed that was pinned before the call.
func (f *Files) clear(store *snapshot.Store, local uint64) error {
	f.disk.Lock()
	defer f.disk.Unlock()
	return f.removeLocked(store.ClearPartial, local)
}

// removeLocked calls others with the files that must stay. The caller holds disk.
func (f *Files) removeLocked(others func(uint64, ...snapshot.Ref) error, local uint64) error {
	if f.ended {
		return nil
	}
	return others(local, f.keep()...)
}

// StopRemoving has no file removed any more: somebody else says from now on which must stay,
// or nobody can tell. What retain has begun is over when it returns.
func (f *Files) StopRemoving() {
	f.disk.Lock()
	defer f.disk.Unlock()
	f.ended = true
}

func (f *Files) keep() []snapshot.Ref {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.AppendSeq(slices.Clone(f.named[:]), maps.Keys(f.pinned))
}
