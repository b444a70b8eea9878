package replica

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/keyholder"
	"github.com/copycat-replication/copycat/raftgroup/internal/retention"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/takesnapshot"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// mayKeepLog reports whether the log behind an index may stay while a member catches up, or a new
// replica gets its snapshot.
func (g *Replica) mayKeepLog(index uint64) bool {
	var freed uint64
	if _, isAdopting := g.snaps.Adopting(); isAdopting && g.onDisk().hasSnapshot(g.localID, g.snaps.Previous()) {
		freed = uint64(g.snaps.Previous().Size) // whose file goes when that one is held
	}
	space, inReach := g.tail.SpaceToKeep(index, freed)
	return inReach && g.onDisk().HasRoom(space)
}

// allowForExtendedLog follows an announcement. A backup or a new subscription that starts before an extended log
// must outlast the next snapshot, as one that starts from the newest snapshot would.
func (g *Replica) allowForExtendedLog() {
	if g.skippedLog = g.snaps.ExtendedLog(g.state); g.skippedLog > 0 {
		g.sizeTail(g.state.Announced.Ref.Size)
	}
}

// sizeTail sets how much log may stay for readers that catch up behind a snapshot of a size.
func (g *Replica) sizeTail(size int64) {
	g.tail.SizeFor(max(uint64(size), g.host.CompactionBytes))
	g.tail.AllowForSkipped(uint64(g.skippedLog))
}

// pinnedReaders returns the positions of exports, of an archiver, and of subscriptions that are loading a snapshot or
// catching up behind one. Without their log, a load that takes longer than the group takes to make its next snapshot
// would be followed by another load, forever. A stalled backup fails before it fills the disk: see mayKeepLog.
func (g *Replica) pinnedReaders() []uint64 {
	positions := slices.Clone(g.store.pins)
	if from := g.store.unarchived.Load(); from != 0 {
		positions = append(positions, from-1)
	}
	for _, s := range g.sessions.subs {
		if from := s.port.CatchingUpFrom(); from > 0 {
			positions = append(positions, max(from, s.port.Delivered()))
		}
	}
	return positions
}

// compactTo says up to where the log may go once ref is held. Nil: nothing yet.
func (g *Replica) compactTo(ref snapshot.Ref) *wal.Mark {
	to := g.tail.Target(ref, g.host.CompactionTail, g.host.CompactionBytes, slowestReader(g))
	g.store.laggards.purged = g.snaps.Held().Size-ref.Size > max(ref.Size, retention.LagBytes)
	to, actions := g.snaps.KeepLog(g.snapshotFacts(), to)
	g.carryOut(actions)
	to = g.store.laggards.keep(g, to)
	return g.markAt(g.state.NeededFrom(to, g.mayKeepLog), retention.Readers{Pinned: g.pinnedReaders()})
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

// trimMark is readersMark that also spares the log after the snapshots from which joining replicas start.
func (g *Replica) trimMark(index, first uint64) *wal.Mark {
	// A member that the snapshot lists can start from that.
	listed := g.store.offer.GetMetadata().GetConfState()
	if len(g.state.Intents) > 0 || slices.ContainsFunc(memberReplicas(g.state.Conf), func(r id.Replica) bool { return !grouplog.InConf(listed, uint64(r)) }) {
		index = g.state.NeededFrom(index, g.mayKeepLog)
	}
	return g.readersMark(index, first)
}

// readersMark is markAt that also spares what subscriptions and followers still read of a log that begins at first.
func (g *Replica) readersMark(index, first uint64) *wal.Mark {
	readers := retention.Readers{First: first, Pinned: g.pinnedReaders()}
	for _, s := range g.sessions.subs {
		readers.Streaming = append(readers.Streaming, s.port.Delivered())
	}
	if g.isLeader() {
		g.rn.WithProgress(func(_ uint64, _ raft.ProgressType, pr tracker.Progress) {
			if pr.State == tracker.StateReplicate && pr.RecentActive {
				readers.Streaming = append(readers.Streaming, pr.Match)
			}
		})
	}
	return g.markAt(index, readers)
}

// markAt returns the mark for a compaction up to an index, or as far as the readers and offered snapshots allow.
// Nil: nothing can go.
func (g *Replica) markAt(to uint64, readers retention.Readers) *wal.Mark {
	to = g.leader.neededFrom(readers.Keep(to, g.mayKeepLog), g.rn, g.mayKeepLog)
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
	if !keyholder.MayRelease(g.state, g.self, g.snaps.Held().Index) {
		t.releasing = retry.Backoff{}
		return
	}
	if g.health.IsStalled() || !t.releasing.Take(g.now, g.host.TickInterval) {
		return
	}
	if active := g.state.Encryption.Active(); g.dropThrough(active.Since, g.trimMark) {
		proposeOrRetry(g, grouplog.KindKeyRelease, &grouppb.ReleaseKeys{Replica: uint64(g.self), Key: uint32(active.ID)})
	}
}

// dropThrough lets go of a snapshot before an index, and of the log through it once mark allows that. The held
// snapshot must cover the index. The caller repeats the call until it reports that the log is gone.
func (g *Replica) dropThrough(index uint64, mark func(index, first uint64) *wal.Mark) (isGone bool) {
	if previous := g.snaps.Previous().Index; previous != 0 && previous < index {
		g.carryOut(g.snaps.DropPrevious())
	}
	first, err := g.store.FirstIndex()
	if err == nil && first <= index {
		g.compactAt(mark(g.snaps.Held().Index, first))
	}
	return err == nil && first > index
}

// serveDrop answers a request with DropThrough. It confirms the drop only when no file has the older snapshots or log,
// so it runs outside the step.
func (g *Replica) serveDrop(ctx context.Context, req *grouppb.TakeSnapshotRequest) (*grouppb.TakeSnapshotResponse, error) {
	through, err := Ask(ctx, g, dropQuery{req})
	if err != nil {
		if from := g.store.unarchived.Load(); from != 0 && from <= req.DropThrough && g.host.HurryArchive != nil {
			g.host.HurryArchive(ctx, g.key)
		}
		return nil, err
	}
	if err := g.host.Files.RemoveBefore(g.Dir(), through); err != nil {
		return nil, err
	}
	erasure, err := g.host.Log.Erase(g.localID, through)
	if err != nil {
		return nil, err
	}
	return takesnapshot.AnswerDrop(erasure)
}

// dropQuery is answered with the index through which the log is gone. It spares no log for a replica that is joining
// from an older snapshot, because the caller has waited for those that make progress. Any other one begins anew.
type dropQuery struct{ *grouppb.TakeSnapshotRequest }

func (q dropQuery) serve(g *Replica, reply func(uint64, error)) {
	held := g.snaps.Held()
	through := min(q.DropThrough, held.Index)
	// A replica may be joining from the caller's snapshot, even if this one holds a newer snapshot by now.
	mark := func(_, first uint64) *wal.Mark { return g.readersMark(through, first) }
	switch {
	case !g.isRunning() || g.health.IsStalled() || held.Commits < q.Commits:
		reply(0, fmt.Errorf("%w: the replica cannot write, or has lost the snapshot", api.ErrBusy))
	case !g.dropThrough(through, mark):
		reply(0, fmt.Errorf("%w: a backup, the archive or a replica that catches up still needs its log", api.ErrBusy))
	default:
		reply(through, nil)
	}
}
