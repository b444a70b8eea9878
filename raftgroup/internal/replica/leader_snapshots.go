package replica

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
)

// requestSnapshot names a producer when a snapshot is due, and the next one when the last has had its time.
func (d *leaderDuties) requestSnapshot(g *Replica, nodes []api.Node) {
	var turn snapkeeper.Turn
	patience := g.patience()
	mayPostpone := !d.requests.IsLacked(&g.snaps) && g.host.ReclaimBytes >= 0 // else the reclaimer does not follow the commits
	switch r := g.state.Request; {
	case g.state.Deleted:
		return
	case r != nil:
		if d.requests.Follow(g.state, g.now) {
			g.files.Paced.Store(0)
		}
		if s := g.state.Sessions.Live[r.Session]; s != nil && g.health.GoesOnWithout(g.state, s.Node) {
			d.requests.Failed(r.Index)
		}
		// This node knows how long its own producer was paced. For another node, that is guessed from the last snapshot.
		patience.Paced = max(time.Duration(g.files.Paced.Load()), g.host.Files.WriteTime(g.state.Announced.Ref.Size))
		patience.Extra = snapkeeper.ExtraProducerTime(g.snapshotFacts())
		if g.store.refusals.IsRefused(g.state) {
			if at, ok := d.nextRound(g, nodes); !ok || g.now.Before(at) {
				return
			}
		} else if !d.requests.IsOverdue(g.state, g.now, patience) && !snapkeeper.ShouldReplaceProducer(g.state, d.candidates(g, nodes), &g.store.refusals) {
			return
		}
		turn = snapkeeper.Turn{Attempt: r.Attempt + 1, Before: r.Session, WasAsked: g.store.refusals.WasAsked}
	case !d.requests.IsNeeded(g.state, &g.snaps):
		return
	case mayPostpone && g.reclaim.Postpones(g.snapshotFacts(), g.state.Announced.Ref.Size), d.awaitsTransfers(g):
		return
	}
	if !d.requests.MaySend(g.state, g.lastIndex, g.now, patience) {
		return
	}
	producer, ok := d.maker(g, nodes, turn)
	if !ok {
		return // nobody has the state: detached replicas keep the log until somebody subscribes
	}
	mayWait := turn.Attempt == 0 && !d.requests.IsWanted()
	if mayWait && g.host.Files.IsBusy(g.now) && g.mayKeepLog(g.state.Announced.Ref.Index) {
		return // most snapshots are made on the leader's node, which is writing many
	}
	g.host.Files.NoteRequest(g.now)
	g.carryOut(d.requests.Send(&g.snaps, producer, turn, g.lastIndex, g.now))
}

// onNewSubscriber requests a snapshot that has waited for a producer. The subscriber's process may end before the leader's
// next periodic check, and so may the process after it.
func (d *leaderDuties) onNewSubscriber(g *Replica, opened *grouplog.Outcome) {
	if opened.OK && opened.Index > g.rn.startCommit && g.leadsNow() {
		d.requestSnapshot(g, g.host.LiveNodes())
	}
}

func (g *Replica) patience() snapkeeper.Patience {
	return snapkeeper.Patience{Timeout: g.host.SnapshotTimeout, Retry: rebalance.ChangeRetry}
}

// nextRound returns when the subscribers are asked again, if all have refused the snapshot.
func (d *leaderDuties) nextRound(g *Replica, nodes []api.Node) (at time.Time, ok bool) {
	facts := g.snapshotFacts()
	if !g.store.refusals.IsRoundOver(facts, d.candidates(g, nodes)) {
		return at, false
	}
	return d.requests.NextRound(facts, g.patience()), true
}

// maker picks a session that is to make a snapshot, on one of some nodes.
func (d *leaderDuties) maker(g *Replica, nodes []api.Node, turn snapkeeper.Turn) (uint64, bool) {
	return snapkeeper.ChooseProducer(g.state, g.host.Node, d.candidates(g, nodes), turn)
}

func (d *leaderDuties) candidates(g *Replica, nodes []api.Node) snapkeeper.Candidates {
	return snapkeeper.Candidates{
		Nodes: nodes,
		Lag:   func(session uint64) (uint64, bool) { return g.sessions.deliveryLag(session, g.state.Index) },
		IsUnwell: func(n id.Node) bool {
			r, _ := g.state.ReplicaOn(n)
			return d.rebalancer.IsUnwell(r) || g.health.GoesOnWithout(g.state, n)
		},
	}
}

// deliveryLag is snapkeeper.Candidates.Lag.
func (ss *sessions) deliveryLag(session, applied uint64) (entries uint64, ok bool) {
	sub := ss.bySession[session]
	if sub == nil || sub.finished || sub.port.Draining() {
		return 0, false
	}
	return applied - min(applied, sub.port.Delivered()), true
}

// awaitsTransfers reports whether a snapshot that is due had better wait, since all other members are
// still fetching a large one from here. They fetch one at a time, so they would skip what is made
// meanwhile, which has then held up its maker and taken the disk from all groups for little.
//
// A member that has the snapshot ends the wait: it would keep more log for it, on a disk of which
// nothing is known here. This replica does keep more, as much as for a member that catches up, and only
// while the next snapshot has room several times over.
func (d *leaderDuties) awaitsTransfers(g *Replica) bool {
	newest := g.state.Announced.Ref
	if d.requests.IsWanted() || uint64(newest.Size) <= min(g.state.Options.SnapshotBytes, api.Options{}.WithDefaults().SnapshotBytes) {
		return false
	}
	others := slices.DeleteFunc(hostenv.NodesOf(g.state.Members), func(n id.Node) bool { return n == g.host.Node })
	return g.files.IsSendingToAll(newest, others) && g.mayKeepLog(newest.Index) && g.onDisk().HasRoom(2*g.tail.Reach())
}
