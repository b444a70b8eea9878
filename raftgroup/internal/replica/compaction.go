package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/keyholder"
	"github.com/copycat-replication/copycat/raftgroup/internal/retention"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// tailStep is how exactly a tail is measured.
const tailStep = 1 << 20

// shortTailBytes is how much log stays before a smaller snapshot if no reader is known to need more.
const shortTailBytes = 8 << 20

// tail knows how many bytes lie between an entry and the apply cursor: a bound by number alone
// would keep a gigabyte of large entries. What was applied by an earlier process is not counted.
type tail struct {
	reach uint64     // how far back it is known: what is kept while a member catches up
	marks []tailMark // oldest first; the first is the last one beyond that
	bytes uint64     // applied so far
}

// tailMark says how many bytes had been applied at an index.
type tailMark struct{ index, bytes uint64 }

// add counts an entry that was applied.
func (t *tail) add(index uint64, size int) {
	t.bytes += uint64(size)
	if n := len(t.marks); n > 0 && t.bytes-t.marks[n-1].bytes < tailStep {
		return
	}
	t.marks = append(t.marks, tailMark{index, t.bytes})
	for len(t.marks) > 1 && t.bytes-t.marks[1].bytes >= t.reach {
		t.marks = t.marks[1:]
	}
}

// begin returns an index up to which everything lies further back than a limit, which is within
// reach; 0 if nothing is known to.
func (t *tail) begin(limit uint64) uint64 {
	for _, m := range slices.Backward(t.marks) {
		if t.bytes-m.bytes >= limit {
			return m.index
		}
	}
	return 0
}

// since returns how many bytes were applied behind an index, or a little more.
func (t *tail) since(index uint64) uint64 {
	for _, m := range slices.Backward(t.marks) {
		if m.index <= index {
			return t.bytes - m.bytes
		}
	}
	return t.bytes
}

// mayKeepLog reports whether the log behind an index may stay while a member catches up, or a new
// replica gets its snapshot: up to tail.reach, and only while there is room for the next snapshot, for
// which the last but one goes, and for what is written until then. That one lets go of the log, and without
// room for it nothing would.
func (t *tail) mayKeepLog(g *Replica, index uint64) bool {
	size := t.reach / catchUpLog
	need := size/4 + min(size/2, 1<<30)
	if k := &g.snaps; k.adopting.Index > k.held.Index && g.host.Snapshots.Has(g.localID, k.previous) {
		need -= min(need, uint64(k.previous.Size)) // whose file goes when that one is held
	}
	return t.since(index) <= t.reach && g.host.Snapshots.HasRoom(need)
}

// neededByLoaders lowers a compaction index to what subscriptions need that are loading a snapshot,
// or catching up behind one. Otherwise a load that takes longer than the group takes to make its next
// snapshot would be followed by another load, forever. mayKeepLog bounds what is kept.
func (ss *sessions) neededByLoaders(index uint64, mayKeep func(from uint64) bool) uint64 {
	for _, s := range ss.subs {
		from := s.port.CatchingUpFrom()
		if needed := max(from, s.port.Delivered()); from > 0 && needed < index && mayKeep(needed) {
			index = needed
		}
	}
	return index
}

// compactTo says up to where the log may go once ref is held. Nil: nothing yet.
func (t *tail) compactTo(g *Replica, ref snapshot.Ref) *wal.Mark {
	to := ref.Index - min(ref.Index, g.host.CompactionTail)
	to = max(to, min(ref.Index, t.begin(g.host.CompactionBytes)))
	// A tail that is larger than the snapshot costs more to keep and to send, so it stays only for known readers.
	short := min(ref.Index, t.begin(max(shortTailBytes, uint64(ref.Size))))
	if short > to {
		to = max(to, min(short, slowestReader(g)))
	}
	g.store.laggards.purged = g.snaps.held.Size-ref.Size > max(ref.Size, retention.LagBytes)
	return t.markAt(g, t.neededByJoiners(g, g.store.laggards.keep(g, g.optional.neededForFallback(g, to))))
}

// slowestReader returns the index that all subscriptions here have passed, and on a leader all members too.
// A member that is down counts, so that it can catch up from the log when it returns.
func slowestReader(g *Replica) uint64 {
	index := g.state.Index
	for _, s := range g.sessions.subs {
		index = min(index, s.port.Delivered())
	}
	if g.isLeader() {
		g.rn.WithProgress(func(_ uint64, _ raft.ProgressType, pr tracker.Progress) { index = min(index, pr.Match) })
	}
	return index
}

// neededByJoiners lowers a compaction index to what new replicas need.
func (t *tail) neededByJoiners(g *Replica, index uint64) uint64 {
	return g.state.NeededFrom(index, func(from uint64) bool { return t.mayKeepLog(g, from) })
}

// markAt returns the mark for a compaction up to an index, or as far as snapshot loads and exports allow.
// Nil: nothing can go.
func (t *tail) markAt(g *Replica, to uint64) *wal.Mark {
	mayKeep := func(from uint64) bool { return t.mayKeepLog(g, from) }
	to = g.store.neededByExports(g.leader.neededFrom(g.sessions.neededByLoaders(to, mayKeep), g.rn, mayKeep), mayKeep)
	first, err := g.store.FirstIndex()
	if err != nil || to < first {
		return nil
	}
	term, err := g.store.Term(to)
	if err != nil {
		return nil
	}
	return &wal.Mark{Index: to, Term: term}
}

// releaseKeys drops the snapshot and the log from before a rotation, once nobody reads them, and records that.
func (t *timing) releaseKeys(g *Replica) {
	if !keyholder.MayRelease(g.state, g.self, g.snaps.held.Index) {
		t.releasing = retry.Backoff{}
		return
	}
	if g.health.IsStalled() || !t.releasing.Take(g.now, g.host.TickInterval) {
		return
	}
	active := g.state.Encryption.Active()
	if previous := g.snaps.previous.Index; previous != 0 && previous < active.Since {
		g.snaps.dropPrevious(g)
	}
	switch first, err := g.store.FirstIndex(); {
	case err != nil:
	case first > active.Since:
		proposeOrRetry(g, grouplog.KindKeyRelease, &grouppb.ReleaseKeys{Replica: uint64(g.self), Key: uint32(active.ID)})
	default:
		g.compactAt(g.tail.markAt(g, neededByReaders(g, g.snaps.held.Index, first)))
	}
}
