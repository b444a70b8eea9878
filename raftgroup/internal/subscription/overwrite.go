package subscription

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// watchedChanges is how many of the latest changes an overwriteGuard remembers. It covers as many senders that
// take turns, each with a buffer of its own.
const watchedChanges = 32

// overwriteGuard detects a sender that overwrites a pending change from the propose channel.
//
// A send returns before its receiver runs, so no copy is certain to precede the sender's next write. But the next send
// returns only after that copy. A sender that refills its buffer therefore spoils only the latest change, and
// gives itself away by also overwriting an earlier one, whose copy is complete.
//
// The guard reads a sender's slice only while its change is pending, because a correct program may reuse it afterwards.
// mu and latest order those reads before release, which precedes the change's delivery or its error.
type overwriteGuard struct {
	latest atomic.Uint64 // the serial number of the last change; written under mu

	mu      sync.Mutex
	watched *watchList // nil until the first change
	tripped bool
}

// watchList has the latest pending changes, each at its serial number modulo watchedChanges. Other slots are zero.
type watchList struct {
	arrays  [watchedChanges]*byte // see arrayOf; set only for the latest change in each array
	changes [watchedChanges]struct{ sent, copied []byte }
}

func (l *watchList) isOverwritten(slot int) bool {
	return !bytes.Equal(l.changes[slot].sent, l.changes[slot].copied)
}

func (l *watchList) set(slot int, array *byte, sent, copied []byte) {
	l.arrays[slot], l.changes[slot].sent, l.changes[slot].copied = array, sent, copied
}

func slotOf(serial uint64) int { return int(serial % watchedChanges) }

// watch takes a change that was just received and copied, and returns its proposal, whose Serial the caller must release.
// It checks the previous change, and the latest one in the same array. So it sees the write that may have spoiled the copy.
//
// After one ErrBufferReused all calls fail, because any further change of that program could be spoiled unnoticed.
func (g *overwriteGuard) watch(sent, copied []byte) (grouplog.Proposal, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.watched == nil {
		g.watched = new(watchList)
	}
	list, array, serial := g.watched, arrayOf(sent), g.latest.Load()+1
	previous, inSameArray := slotOf(serial-1), slices.Index(list.arrays[:], array)
	g.tripped = g.tripped || list.isOverwritten(previous)
	if array != nil && inSameArray >= 0 {
		g.tripped = g.tripped || inSameArray != previous && list.isOverwritten(inSameArray)
		list.arrays[inSameArray] = nil
	}
	if g.tripped {
		return grouplog.Proposal{Payload: copied}, api.ErrBufferReused
	}
	if len(sent) == 0 { // it would hide the previous change
		return grouplog.Proposal{Payload: copied}, nil
	}
	list.set(slotOf(serial), array, sent, copied)
	g.latest.Store(serial)
	return grouplog.Proposal{Payload: copied, Serial: serial}, nil
}

// release gives a change's slice back to its sender. A serial number of 0 stands for no change.
func (g *overwriteGuard) release(serial uint64) {
	if !g.isListed(serial) {
		return // spares a busy sender's step the lock
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isListed(serial) {
		g.watched.set(slotOf(serial), nil, nil, nil)
	}
}

// isListed reports whether no later change has taken the slot of a serial number.
func (g *overwriteGuard) isListed(serial uint64) bool {
	return serial != 0 && g.latest.Load()-serial < watchedChanges
}

// arrayOf identifies the array behind a slice by the address of its last byte, which it does not read.
// It returns nil for an empty slice.
func arrayOf(b []byte) *byte {
	if len(b) == 0 {
		return nil
	}
	return &b[:cap(b)][cap(b)-1]
}
