package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/appendflow"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/relay"
	"github.com/copycat-replication/copycat/raftgroup/internal/retention"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// dutyInterval is how often a leader looks after its group.
	dutyInterval = 500 * time.Millisecond
	// offerRetry is the pause before a snapshot is offered again to a follower
	// that has said nothing about it.
	offerRetry = 10 * time.Second
	// promoteLag is how many entries a learner may be behind to become a voter, however
	// few there are: see hasCaughtUp.
	promoteLag = 128
	// promoteBytes bounds them in bytes: the largest change. Commits that need the new voter wait until it has all.
	promoteBytes = 32 << 20
	// makerLag is how many entries the delivery of a session may be behind for
	// it to be asked for a snapshot before others are.
	makerLag = 256
	// maxBackoff bounds the doubling of the snapshot time-out.
	maxBackoff = 5
)

// leaderDuties is what a group's leader does for its group beside leading: it
// has snapshots made, expires dead sessions and looks after the membership. It
// decides from the applied state and from gossip's hints; what it decides
// takes effect through the log alone.
type leaderDuties struct {
	leading             bool
	lookedAt            time.Time
	thaws               uint32 // Host.thaws at that look
	snapshotWanted      bool
	requestedAt         time.Time
	requestedBehind     uint64 // the end of the log then
	requestIndex        uint64 // index of the request that waits for its maker
	requestSince        time.Time
	requestWaited       time.Duration // for the requests before that one, since the last announcement
	lateMake            time.Duration // how long a snapshot has taken that came after its time-out
	failedRequest       uint64        // index of the last one whose maker, on this node, could not store it, or whose digest lost
	changeIndex         uint64        // the membership is as of here or before, and what is behind it was sent by this leader; 0: see append
	pastJoint           uint64        // a voter with this entry knows of the end of every joint change that this leader has applied
	lastConfEntry       uint64        // this leader has appended no membership change after it
	confirmPending      bool          // the end of a joint change is to be written by a majority: see confirmEnd
	changeProposedAt    time.Time     // a membership change was proposed then, and nothing was heard of it
	transferredAt       time.Time     // when it last began to hand over the lead
	refusedAt           time.Time     // when raft last took no more proposals
	clockBase           int64         // the log's clock as of clockBaseAt: see clock
	clockBaseAt         time.Time
	recentIndex         uint64 // applied as of recentAt
	recentAt            time.Time
	earlierIndex        uint64 // applied at least an election time-out before that; 0: not known
	rebalancer          rebalance.Rebalancer
	missingSessions     map[uint64]missingSession
	ownerChecks         ownerChecks
	snapshotOffers      map[uint64]time.Time // followers that are to take a snapshot, since when
	offered             map[uint64]uint64    // members that have needed one, and the index of the first that they were offered
	transferIsOperators bool                 // an operator has asked for the last transfer
	chosenByOperator    bool                 // this replica leads by such a transfer
	ready               []readyReplica       // see leader_learners.go
	admission           admission
	routes              relay.Routes
	backlogs            appendflow.Backlogs
	probes              appendflow.Probes
	pace                writePace
	standby             *standbyLag // nil unless the group should have a copy in two sites
}

// isIdle reports whether the replica neither leads nor has a membership change to follow up.
func (d *leaderDuties) isIdle() bool {
	return !d.leading && !d.confirmPending && d.changeProposedAt.IsZero()
}

// onRole begins anew when this replica begins to lead, or ceases to.
func (d *leaderDuties) onRole(g *Replica, leading bool) {
	if leading == d.leading {
		return
	}
	d.rebalancer.EndMove()
	d.refuseReady(&wire.NotLeader{Leader: g.state.Members[id.Replica(g.lead)]})
	// A maker's time runs on: with a lead that swings, one that has failed would never be passed over.
	*d = leaderDuties{leading: leading, requestIndex: d.requestIndex, requestSince: d.requestSince, rebalancer: d.rebalancer.Next()}
	g.beats.OnRole(g.now)
	if leading {
		d.chosenByOperator = g.operatorsTerm == g.rn.term()
		g.log.Info("leading", "term", g.rn.term())
	}
}

// tick looks after the group, now and then.
func (d *leaderDuties) tick(g *Replica) {
	d.confirmEnd(g)
	d.sendBacklogs(g)
	d.addLearners(g)
	if !g.isLeader() || g.now.Sub(d.lookedAt) < dutyInterval || !g.leadsNow() { // raft would forward what a deposed one proposes
		return
	}
	if g.host.isFrozen(g.now) {
		return // this tick is from before that, and the thaw is not counted yet
	}
	d.lookedAt = g.now
	if thaws := g.host.thaws.Load(); thaws != d.thaws {
		d.thaws, d.missingSessions = thaws, nil
		d.rebalancer.RestartWaits(g.now)
	}
	g.statusDirty = g.statusDirty || !maps.Equal(g.status.Load().Match, g.rn.matches()) // which changes also when nothing new is committed
	if g.now.Sub(d.recentAt) >= g.election() {
		d.earlierIndex, d.recentIndex, d.recentAt = d.recentIndex, g.state.Index, g.now
	}
	g.followImport()
	nodes := g.host.LiveNodes()
	d.repeatOffers(g.rn, g.now)
	d.requestSnapshot(g, nodes)
	d.expireSessions(g, nodes)
	d.ownerChecks.tick(g, nodes)
	if !g.state.Deleted {
		centers := dataCenters(nodes, g.host.Node)
		d.admission.addSites(centers, nodes, g.now)
		d.routes.Tick(g.state, g.host.Node, centers, d.rebalancer.IsUnwell, g.now)
		g.hints.Tick(g.state, g.host.Node, centers)
		v := d.view(g, nodes)
		v.Centers = centers
		d.act(g, d.rebalancer.Tick(v))
	}
}

// dataCenters says who is in which data center, of this node and the others that stay.
func dataCenters(nodes []api.Node, self id.Node) map[id.Node]string {
	centers := make(map[id.Node]string, len(nodes))
	for _, n := range nodes {
		if !n.Leaving || n.ID == self {
			centers[n.ID] = n.DataCenter
		}
	}
	return centers
}

// hasCaughtUp reports whether a member has the log but for the last entries, or for what
// was committed within the last moments: where much is, one that is far away never has
// what came within the last round trip.
func (d *leaderDuties) hasCaughtUp(pr *tracker.Progress, applied uint64, t *retention.Tail) bool {
	return hasLog(pr, applied) && pr.Match >= t.Begin(promoteBytes) || pr.State == tracker.StateReplicate && d.earlierIndex > 0 && pr.Match >= d.earlierIndex
}

// hasLog reports whether a member has the log but for the last entries.
func hasLog(pr *tracker.Progress, applied uint64) bool {
	return pr.State == tracker.StateReplicate && pr.Match+promoteLag >= applied
}

// repeatOffers has raft offer a snapshot again to followers that have been
// busy with one for a while: the offer, or the report of its failure, may be
// lost. It does not stop a transfer that is under way: the receiver goes on
// with it, and answers the newest offer.
func (d *leaderDuties) repeatOffers(rn *raftNode, now time.Time) {
	var again []uint64
	rn.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) {
		since, known := d.snapshotOffers[r]
		switch {
		case pr.State != tracker.StateSnapshot:
			delete(d.snapshotOffers, r)
		case !known:
			lazymap.Put(&d.snapshotOffers, r, now)
		case now.Sub(since) >= offerRetry:
			delete(d.snapshotOffers, r)
			again = append(again, r)
		}
	})
	for _, r := range again {
		rn.ReportSnapshot(r, raft.SnapshotFailure)
	}
}

// noteOffer notes that a member is offered a snapshot.
func (d *leaderDuties) noteOffer(m *raftpb.Message) {
	if _, known := d.offered[m.GetTo()]; !known {
		lazymap.Put(&d.offered, m.GetTo(), m.GetSnapshot().GetMetadata().GetIndex())
	}
}

// neededFrom lowers an index, up to which the log is to be compacted, to what members lack that
// have needed a snapshot. If that went while one is on its way, or before they have what is
// behind it, they would need the next one, and so on for as long as the group is busy. If a
// member's link carries more than is written, less than a snapshot's size is written while one is
// on its way: that much, and what lies between two snapshots, is within the bound. Any other member
// starts over.
func (d *leaderDuties) neededFrom(index uint64, rn *raftNode, mayKeep func(from uint64) bool) uint64 {
	if len(d.offered) == 0 {
		return index
	}
	all := d.offered
	d.offered = nil
	rn.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) {
		behind, known := all[r]
		if from := max(behind, pr.Match); known && mayKeep(from) {
			lazymap.Put(&d.offered, r, behind)
			index = min(index, from)
		}
	})
	return index
}

// needsSnapshot reports whether another snapshot is to be made: one is due, a member lacks one, or
// the newest one was looked for in vain, so that perhaps nobody has it.
func (d *leaderDuties) needsSnapshot(g *Replica) bool {
	return d.snapshotWanted || g.state.SnapshotDue() || g.snaps.IsNewestLost()
}

// requestSnapshot names a maker when a snapshot is due, and the next one when
// the one before had its time, or sooner if this node's could not store it.
func (d *leaderDuties) requestSnapshot(g *Replica, nodes []api.Node) {
	var turn makerTurn
	if g.state.Deleted {
		return
	}
	if r := g.state.Request; r != nil {
		_, live, _ := g.state.Sessions.Last(r.Session)
		if d.requestIndex != r.Index {
			if d.requestWaited += g.now.Sub(d.requestSince); r.Attempt == 0 || d.requestSince.IsZero() {
				d.requestWaited = 0
			}
			d.requestIndex, d.requestSince = r.Index, g.now
			g.files.Paced.Store(0)
		}
		if g.state.Digests.Rejects(r.Session, r.Index) && (g.state.Digests.IsOutvoted(r.Session) || !g.state.AwaitsDigests(r.Index)) {
			d.failedRequest = r.Index
		}
		if live && g.health.GoesOnWithout(g.state, g.state.Sessions.Live[r.Session].Node) {
			d.failedRequest = r.Index
		}
		// By this leader's own clock: the log's may stand still for long, after
		// a leader whose clock was ahead.
		if live && g.now.Sub(d.requestSince) < d.makerTimeout(g, r.Index, r.Attempt) {
			return
		}
		turn = makerTurn{attempt: r.Attempt + 1, before: r.Session}
	} else if !d.needsSnapshot(g) || d.awaitsLongerLog(g) || d.awaitsTransfers(g) {
		return
	}
	// The followers commit a request without this leader's disk, and each one costs a snapshot.
	if g.now.Sub(d.requestedAt) < rebalance.ChangeRetry || g.state.Index <= d.requestedBehind && g.lastIndex > d.requestedBehind {
		return
	}
	maker, ok := d.maker(g, nodes, turn)
	if !ok {
		return // nobody has the state: detached replicas keep the log until somebody subscribes
	}
	if turn.attempt == 0 && !d.snapshotWanted && d.waitsInLine(g) {
		return
	}
	g.host.Files.NoteRequest(g.now)
	request := &grouppb.SnapshotRequest{Session: maker, Attempt: turn.attempt, Required: d.isSnapshotLacked(g)}
	d.requestedAt, d.requestedBehind, d.snapshotWanted = g.now, g.lastIndex, false
	proposeOrRetry(g, grouplog.KindSnapshotRequest, request)
}

// makerTimeout is how long the maker has that a request names. To be paced is not its fault. What
// that takes is known on this node, also for the first snapshot and beside others; elsewhere
// it is guessed from the last one.
func (d *leaderDuties) makerTimeout(g *Replica, request uint64, attempt uint32) time.Duration {
	backoff := min(attempt, maxBackoff)
	if d.failedRequest == request {
		return rebalance.ChangeRetry << backoff // the log grows meanwhile, and may take the room that is left
	}
	paced := max(time.Duration(g.files.Paced.Load()), g.host.Files.WriteTime(g.snaps.Held().Size))
	return g.host.SnapshotTimeout<<backoff + max(paced, 2*d.lateMake)
}

// onAnnounced learns how long snapshots take. One that comes when the next was asked for already shows a maker that is slow,
// and not stuck: without more time for it, each would be made several times, or one after the other for ever.
func (d *leaderDuties) onAnnounced(st *grouplog.State, now time.Time, timeout time.Duration) {
	if d.requestSince.IsZero() {
		return // this replica has not waited for it
	}
	took := d.requestWaited + now.Sub(d.requestSince)
	if st.Request == nil {
		d.lateMake, d.requestWaited, d.requestSince = min(d.lateMake, took), 0, time.Time{}
	} else {
		// A stall of hours looks the same, and is not to be waited for again. Who is slow is late again.
		d.lateMake = min(took, 2*d.lateMake+timeout<<maxBackoff)
		d.requestWaited, d.requestSince = 0, now
	}
}

// makerTurn is how far the search for a maker of one snapshot has come.
type makerTurn struct {
	attempt uint32
	before  uint64 // the session that was asked in vain in the attempt before; 0: none
}

// maker picks a session that is to make a snapshot. Without a replica on its node
// it could not: it may be of a subscription that waits for one, or has ended.
func (d *leaderDuties) maker(g *Replica, nodes []api.Node, turn makerTurn) (uint64, bool) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n api.Node) bool { _, here := g.state.ReplicaOn(n.ID); return !here })
	unwell := func(n id.Node) bool {
		r, _ := g.state.ReplicaOn(n)
		return d.rebalancer.IsUnwell(r) || g.health.GoesOnWithout(g.state, n)
	}
	lag := func(session uint64) (uint64, bool) { return g.sessions.deliveryLag(session, g.state.Index) }
	trusted := slices.DeleteFunc(g.state.Sessions.Sorted(), func(s *grouplog.Session) bool {
		return s.IsProxy() || g.state.Digests.IsOutvoted(s.ID) || g.state.NeedsWitness(s.ID)
	})
	if turn.attempt == 0 {
		withState := slices.DeleteFunc(slices.Clone(trusted), func(s *grouplog.Session) bool { return g.store.empties.WasEmpty(s.ID) })
		if session, ok := chooseMaker(withState, nodes, g.host.Node, turn, lag, unwell); ok {
			return session, true
		}
	}
	return chooseMaker(trusted, nodes, g.host.Node, turn, lag, unwell)
}

// chooseMaker picks a live session: those on the leader's own node that keep up
// with the log first, then those of other nodes, then the rest of its own; one further with each attempt.
// But each node has its turn before any has a second one: what keeps one session from making a snapshot
// is often its node. Those of nodes that are unwell are asked only if there is no other one. lag tells how many entries the delivery
// of a session on this node is behind, and no if it is about to end: who is not
// reading would keep everybody waiting.
func chooseMaker(sessions []*grouplog.Session, nodes []api.Node, self id.Node, turn makerTurn, lag func(session uint64) (entries uint64, ok bool), unwell func(id.Node) bool) (uint64, bool) {
	type candidate struct {
		session uint64
		node    id.Node
		turn    int // of its node
		rank    int
		lag     uint64
	}
	var live, spare []candidate
	for _, s := range sessions {
		if !slices.ContainsFunc(nodes, func(n api.Node) bool { return n.ID == s.Node && n.Incarnation == s.Incarnation }) {
			continue
		}
		c := candidate{session: s.ID, node: s.Node, rank: 1}
		if s.Node == self {
			behind, ok := lag(s.ID)
			c.lag = behind
			if c.rank = 0; !ok || behind > makerLag {
				c.rank = 2
			}
		} else if unwell(s.Node) {
			spare = append(spare, c)
			continue
		}
		live = append(live, c)
	}
	if len(live) == 0 || len(live) == 1 && live[0].session == turn.before {
		live = append(live, spare...)
	}
	if len(live) == 0 {
		return 0, false
	}
	slices.SortStableFunc(live, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.lag, b.lag))
	})
	turns := make(map[id.Node]int)
	for i, c := range live {
		live[i].turn = turns[c.node]
		turns[c.node]++
	}
	slices.SortStableFunc(live, func(a, b candidate) int { return cmp.Compare(a.turn, b.turn) })
	i := int(turn.attempt) % len(live)
	if live[i].session == turn.before { // the order has changed, perhaps for the very reason that it has failed
		i = (i + 1) % len(live)
	}
	return live[i].session, true
}

// deliveryLag is chooseMaker's question about a session of this node.
func (ss *sessions) deliveryLag(session, applied uint64) (entries uint64, ok bool) {
	sub := ss.bySession[session]
	if sub == nil || sub.finished || sub.port.Draining() {
		return 0, false
	}
	return applied - min(applied, sub.port.Delivered()), true
}

// changePending reports whether a membership change is under way. Raft takes one
// at a time, and turns another into an empty entry without a word.
func (d *leaderDuties) changePending(now time.Time) bool {
	return now.Sub(d.changeProposedAt) < rebalance.ChangeRetry
}

// onPeerUp hears of a node's new process: a snapshot that its replica was
// busy with is not being received any more, and it waits for a heartbeat.
func (d *leaderDuties) onPeerUp(g *Replica, node id.Node) {
	if !g.isLeader() {
		return
	}
	r, ok := g.state.ReplicaOn(node)
	if !ok {
		return
	}
	g.cutPause()
	if pr, known := g.rn.progressOf(uint64(r)); !known || pr.State == tracker.StateSnapshot {
		g.rn.ReportSnapshot(uint64(r), raft.SnapshotFailure)
	}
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
	if d.snapshotWanted || uint64(newest.Size) <= g.state.Options.SnapshotBytes {
		return false
	}
	others := slices.DeleteFunc(hostenv.NodesOf(g.state.Members), func(n id.Node) bool { return n == g.host.Node })
	return g.files.IsSendingToAll(newest, others) && g.mayKeepLog(newest.Index) && g.onDisk().HasRoom(2*g.tail.Reach())
}

// awaitsLongerLog reports whether a snapshot that is due is postponed. One that a member lacks never is.
func (d *leaderDuties) awaitsLongerLog(g *Replica) bool {
	return !d.isSnapshotLacked(g) && g.reclaim.postponesSnapshot(g, g.state.Announced.Ref.Size)
}

// isSnapshotLacked reports whether the next snapshot is needed for another reason than the length of the log.
func (d *leaderDuties) isSnapshotLacked(g *Replica) bool {
	return d.snapshotWanted || g.snaps.HasGivenUp()
}

// waitsInLine reports whether a leader puts off a snapshot that is due. Most are made on the leader's node.
func (d *leaderDuties) waitsInLine(g *Replica) bool {
	return g.host.Files.IsBusy(g.now) && g.mayKeepLog(g.state.Announced.Ref.Index)
}
