package replica

import (
	"errors"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// Package snapkeeper decides about a replica's snapshots. This file gives it the facts, and carries out its actions.

func (g *Replica) snapshotFacts() snapkeeper.Facts {
	return snapkeeper.Facts{
		Now: g.now, State: g.state, Self: g.self, Node: g.host.Node, Gossip: g.host.Env, Disk: g.onDisk(),
		Running: g.isRunning(), Failed: g.health.HasFailed(), HasLeader: g.lead != raft.None,
		DiskFull: g.host.DiskFull.Load(), Shortage: g.health.HasShortage(), Refusals: g.store.refusals,
	}
}

// carryOut does what the keeper has decided.
func (g *Replica) carryOut(actions []snapkeeper.Action) {
	for _, action := range actions {
		switch a := action.(type) {
		case snapkeeper.Signal:
			g.followSignal(a)
		case snapkeeper.Pin:
			g.files.Pin(a.Ref)
		case snapkeeper.Unpin:
			g.files.Unpin(a.Ref)
		case snapkeeper.Name:
			g.files.SetNamed(a.Held, a.Previous)
		case snapkeeper.Fetch:
			g.host.fetchSnapshot(g, a)
		case snapkeeper.Search:
			g.host.awaitNewerSnapshot(g, a.Lost)
		case snapkeeper.EnsureSpare:
			g.host.ensureSpare(g, a)
		case snapkeeper.Adopt: // one frame names the snapshot, and lets go of the log before it
			frame := &pendingAppend{ref: a.Ref, adopt: a.State}
			frame.updates[0] = wal.Update{Group: g.localID, Compact: g.compactTo(a.Ref)}
			g.record.Previous, g.record.Snapshot = g.record.Snapshot, grouplog.EncodeRef(a.Ref)
			frame.updates[0].Meta = wire.EncodeReplica(g.record, g.genesis)
			g.disk.write(g, frame)
		case snapkeeper.Announce:
			if err := g.proposeRecord(grouplog.KindSnapshotAnnounce, a.Record); err != nil && !errors.Is(err, raft.ErrProposalDropped) {
				g.log.Warn("snapshot not announced, will try again", "snapshot", a.Record.Ref.GetIndex(), "error", err)
			}
		case snapkeeper.Request:
			proposeOrRetry(g, grouplog.KindSnapshotRequest, a.Record)
		case snapkeeper.ShowError:
			g.noteError(a.Err)
		case snapkeeper.Warn:
			if a.Err == nil {
				g.log.Warn(a.Message, "snapshot", a.Index)
			} else {
				g.host.WarnPeer(g.log, a.Peer, a.Message, "snapshot", a.Index, "error", a.Err)
			}
		}
	}
}

func (g *Replica) followSignal(signal snapkeeper.Signal) {
	switch signal {
	case snapkeeper.FreeSpace:
		g.files.SetNamed(g.files.Names()[0], snapshot.Ref{}) // held, also while the replica waits for that file
		g.files.LetGo.Store(true)
		fallthrough
	case snapkeeper.RemoveOld:
		g.host.Jobs.Files.AddOnce(g, func() { g.host.Files.RemoveOld(g.Dir()) })
	case snapkeeper.ShowStatus:
		g.statusDirty = true
	case snapkeeper.TrimLog:
		g.trimNow()
	case snapkeeper.WakeLeader:
		g.wakeLeader()
	case snapkeeper.WatchSpace:
		g.host.longLogs.add(g)
	case snapkeeper.WatchWAL:
		g.host.extendedLogs.add(g)
	case snapkeeper.AskVotersToFetch:
		g.askVotersToFetch()
	case snapkeeper.WantSnapshot:
		g.leader.requests.Want()
	case snapkeeper.RequestShared:
		if producer, ok := g.leader.maker(g, g.host.LiveNodes(), snapkeeper.Turn{}); ok {
			proposeOrRetry(g, grouplog.KindSnapshotRequest, snapkeeper.NewRequest(producer, g.store.refusals.Attempt(), true))
		}
	}
}

// tickSnapshots repeats what has had no effect yet.
func (g *Replica) tickSnapshots() {
	g.followRefusals()
	if !g.snaps.IsIdle() {
		g.reviewMade()
		g.carryOut(g.snaps.Tick(g.snapshotFacts()))
	}
	if g.snaps.MayNeedSpare() && !g.catchingUp {
		if first, err := g.store.FirstIndex(); err == nil {
			g.carryOut(g.snaps.CheckSpare(g.snapshotFacts(), first))
		}
	}
}

// reviewMade has the keeper decide about the snapshot that was made here, if that is due.
func (g *Replica) reviewMade() {
	if !g.snaps.IsReviewDue(g.now) {
		return
	}
	r := snapkeeper.Review{AlwaysShare: g.host.ReclaimBytes < 0}
	if producer := g.sessions.bySession[g.snaps.Unannounced().Maker]; producer != nil {
		r.Voter = &producer.voter
	}
	for _, s := range g.state.Sessions.Sorted() {
		member, _ := g.state.ReplicaOn(s.Node)
		r.Subscribers = append(r.Subscribers, snapkeeper.Subscriber{
			Session: s,
			Silent:  g.host.IsUnresponsive(s.Node) || g.leader.rebalancer.IsUnwell(member),
		})
	}
	g.carryOut(g.snaps.Review(g.snapshotFacts(), r))
}

// snapshotMade reports a snapshot that a subscription has stored and pinned.
type snapshotMade snapkeeper.Product

func (r snapshotMade) handle(g *Replica) {
	r.HasDigest, r.MustShare = g.sessions.hasDigest(r.Ref), g.sessions.noteStored(r.Ref, g.now)
	r.IsAccused = g.sessions.isAccused(g.state, r.Ref)
	g.carryOut(g.snaps.Made(g.snapshotFacts(), snapkeeper.Product(r)))
	if g.snaps.Unannounced() == r.Ref {
		g.reviewMade()
	}
}
