// Package appendflow keeps a leader from sending the same entries twice: after a full queue, and in probes.
package appendflow

import (
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// Backlogs are the stretches of the log that raft takes for sent to followers, and for which
// the queue to their nodes had no room yet. Raft may have 64 MiB under way to a follower in
// each group, and the queue is shared by all of them. Were what does not fit reported as lost,
// raft would send everything again that is not acknowledged yet, with each acknowledgement:
// the link would carry the same entries several times. So they wait here, by their numbers
// alone, and are read again when the follower acknowledges something, or with the next tick.
type Backlogs struct{ of map[uint64]backlog }

// backlog is what waits for one follower: the entries from next to last. What was refused there
// waits until the follower has written the entries before it, or raft begins anew: see OnRefused.
type backlog struct {
	next, last uint64
	refused    bool

	// Of the append from next on, when it found no room last; 0: it is not known.
	size    int
	patient bool
}

// Follow has an append wait behind what waits for the same follower. False: nothing does, or
// raft begins anew, from another place.
func (b *Backlogs) Follow(m *raftpb.Message) bool {
	x, waits := b.of[m.GetTo()]
	switch {
	case !waits:
		return false
	case x.last != m.GetIndex():
		delete(b.of, m.GetTo())
		return false
	case x.refused && len(m.GetEntries()) == 0:
		return false
	}
	x.last += uint64(len(m.GetEntries()))
	b.of[m.GetTo()] = x
	return true
}

// OnAck releases refused entries once the follower has written all before them, which has freed its memory.
func (b *Backlogs) OnAck(from, index uint64) {
	if x := b.of[from]; x.refused && index+1 >= x.next {
		b.of[from] = backlog{next: index + 1, last: x.last}
	}
}

// IsEmpty reports whether nothing waits.
func (b *Backlogs) IsEmpty() bool { return len(b.of) == 0 }

// Has reports whether entries wait for a follower.
func (b *Backlogs) Has(to uint64) bool {
	_, waits := b.of[to]
	return waits
}

// Followers returns those for which entries wait, in ascending order.
func (b *Backlogs) Followers() []uint64 { return slices.Sorted(maps.Keys(b.of)) }

// OnQueueFull begins a backlog with an append that has met a full queue.
func (b *Backlogs) OnQueueFull(m *raftpb.Message) {
	lazymap.Put(&b.of, m.GetTo(), backlog{next: m.GetIndex() + 1, last: m.GetIndex() + uint64(len(m.GetEntries()))})
}

// OnRefused hears that a follower has dropped the append behind an index. What raft sends it from
// there on would be in vain. So only appends without entries go there: the first of them that
// finds a gap is answered when what the follower has is on its disk, and raft begins anew.
func (b *Backlogs) OnRefused(from, index uint64, pr tracker.Progress) {
	if !b.of[from].refused && pr.State == tracker.StateReplicate && pr.Next > index+1 {
		lazymap.Put(&b.of, from, backlog{next: index + 1, last: pr.Next - 1, refused: true})
	}
}

// Take removes and returns the range that waits for a follower, if it may be sent now.
func (b *Backlogs) Take(to uint64, hasRoom func(size int, patient bool) bool) (next, last uint64, ok bool) {
	x, waits := b.of[to]
	if !waits || x.refused {
		return 0, 0, false
	}
	// Behind a thin link, hundreds of groups would else read the log with each tick, on the workers of all others.
	if x.size > 0 && !hasRoom(x.size, x.patient) {
		return 0, 0, false
	}
	delete(b.of, to)
	return x.next, x.last, true
}

// PutBack returns the rest of a range, whose first append has met a full queue again.
func (b *Backlogs) PutBack(to, next, last uint64, size int, patient bool) {
	lazymap.Put(&b.of, to, backlog{next: next, last: last, size: size, patient: patient})
}
