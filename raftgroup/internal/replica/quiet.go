package replica

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/commithint"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/keyholder"
	"github.com/copycat-replication/copycat/raftgroup/internal/liveness"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// offerTimeout is how long a leader waits until all members have agreed to
// fall quiet, before it asks them again: longer than the round trips of a WAN.
const offerTimeout = 2 * time.Second

// quietness is what a replica knows of its group's rest. A quiet replica does
// not tick: it sends no heartbeats and expects none, and costs nothing but
// memory. What wakes it is something to do, a message that says that somebody
// else has something to do, or the word of the host's watch (package liveness) that
// the node it relies on is not what it was.
//
// The leader offers rest when nothing has been under way for a while and every
// member holds, has committed and has applied the same last entry; each member
// to which the same applies agrees and rests at once; when all have agreed, the
// leader rests too. So a quiet leader implies that its members are quiet or
// have woken since, and a member that rests while the leader does not is still
// watched for. Members that are down are left out: the leader wakes when their
// nodes return or a grace period ends. Rest never changes what raft may decide: a replica that does not
// tick is to raft one whose clock is slow.
type quietness struct {
	quiet    bool
	deferred deferredWork // after an early quiescence
	offer    *quietOffer
	calledAt time.Time // when a learner last called the others
}

// quietOffer is the leader's, until all members have agreed.
type quietOffer struct {
	term, index uint64
	nodes       uint64 // which change of the nodes the leader had looked at
	made        time.Time
	early       bool // see quiet_early.go
	down        downNodes
	until       time.Time // see canRest
	agreed      map[id.Replica]bool
}

// isIdle reports whether nothing is under way at this replica: nothing to write,
// apply, propose, answer, fetch or announce.
func (g *Replica) isIdle() bool {
	switch {
	case g.rn == nil || !g.health.IsIdle() || g.guard.InDispute(g.now):
		return false
	case g.lead == raft.None || g.state.Deleted || g.state.IsDeleting() || awaitsGenesisOptions(g): // what is deleted waits to be removed
		return false
	case !g.leaderContact.lostAt.IsZero(): // a learner, whose next tick ends that, now that its leader is heard
		return false
	case !g.disk.isIdle() && !g.recordsCommitQuiesced():
		return false
	case !g.isSettled() || grouplog.IsJoint(g.state.Conf) || !g.isMember():
		return false
	case g.state.Index != g.lastIndex || g.rn.BasicStatus().GetCommit() != g.lastIndex:
		return false
	}
	return g.sessions.isIdle(g.state) && !g.reclaim.isPending(g) && !keyholder.MayRelease(g.state, g.self, g.snaps.Held().Index)
}

// downNodes are the nodes of the members that a group quiesces without.
type downNodes []liveness.DownNode

func (down downNodes) has(node id.Node) bool {
	return slices.ContainsFunc(down, func(d liveness.DownNode) bool { return d.Node == node })
}

// downNodes lists the members' nodes that neither Raft nor gossip hears from, if the other voters are a majority.
func (d *leaderDuties) downNodes(g *Replica) (down downNodes) {
	voters := g.state.Conf.GetVoters()
	up := len(voters)
	for r, m := range d.rebalancer.Missing() {
		node := g.state.Members[r]
		if g.now.Sub(m.Since) < rebalance.SilenceTime || isLive(node, g.host.LiveNodes()) {
			continue
		}
		down = append(down, liveness.DownNode{Node: node, Removed: g.host.Removed != nil && g.host.Removed(node)})
		if votes(g.state.Conf, uint64(r)) {
			up--
		}
	}
	if !majority.Is(up, len(voters)) {
		return nil
	}
	return down
}

func isLive(node id.Node, nodes []api.Node) bool {
	return slices.ContainsFunc(nodes, func(n api.Node) bool { return n.ID == node })
}

// allCaughtUp reports whether every member that is not down has all of the log, as the leader knows it.
func (down downNodes) allCaughtUp(rn *raftNode, members map[id.Replica]id.Node, last uint64) bool {
	st := rn.BasicStatus()
	ok := st.LeadTransferee == raft.None
	rn.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) {
		if r != st.ID && (pr.State != tracker.StateReplicate || pr.Match != last) && !down.has(members[id.Replica(r)]) {
			ok = false
		}
	})
	return ok
}

// allHeard reports whether exactly the members that are not down have answered since raft last counted
// them, which it does once in an election time-out, and then begins anew.
func (down downNodes) allHeard(rn *raftNode, members map[id.Replica]id.Node, self id.Replica) bool {
	ok := true
	rn.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) {
		ok = ok && (r == uint64(self) || pr.RecentActive != down.has(members[id.Replica(r)]))
	})
	return ok
}

// canRest reports whether the leader has no duty before until, which is zero if time alone brings up none.
// A change of the nodes wakes the group or has this asked again (see liveness.Watch.Spread).
func (d *leaderDuties) canRest(g *Replica, nodes []api.Node, down downNodes) (until time.Time, ok bool) {
	st := g.state
	for _, node := range st.Members {
		if !isLive(node, nodes) && !down.has(node) {
			return until, false
		}
	}
	if d.changePending(g.now) {
		return until, false
	}
	if until, ok = d.nextSessionExpiry(st, nodes, g.host.SessionTimeout); !ok {
		return until, false
	}
	check, current := d.ownerChecks.next(g, nodes)
	if !current {
		return until, false
	}
	until = sched.Earlier(until, check)
	if st.Request != nil || d.requests.IsNeeded(st, &g.snaps) {
		if _, ok := d.maker(g, nodes, snapkeeper.Turn{}); ok {
			round, allRefused := d.nextRound(g, nodes)
			if !allRefused {
				return until, false
			}
			until = sched.Earlier(until, round)
		}
	}
	for r, m := range d.rebalancer.Missing() {
		if !down.has(st.Members[r]) {
			return until, false
		}
		until = sched.Earlier(until, m.GiveUp)
	}
	return until, (until.IsZero() || until.After(g.now)) && d.rebalancer.CanRest(d.view(g, nodes))
}

// tickQuiet offers rest when it is time. It runs with the ticks of a replica
// that is awake.
func (q *quietness) tickQuiet(g *Replica) {
	after := g.host.QuietAfter
	if g.roleName() == api.RoleLearner && g.now.Sub(q.calledAt) >= offerTimeout {
		q.callOthers(g)
	}
	if !g.isIdle() {
		g.idleSince, q.offer = time.Time{}, nil
		return
	}
	if g.idleSince.IsZero() {
		g.idleSince = g.now
	}
	if g.now.Sub(g.idleSince) >= recordCommitAfter {
		g.disk.recordCommit(g)
	}
	if after < 0 || !g.isLeader() {
		q.offer = nil
		return
	}
	pace := &g.leader.pace
	pace.observe(g.lastIndex, g.now)
	early := g.now.Sub(g.idleSince) < after
	if early && !g.mayQuiesceEarly() {
		q.offer = nil
		return
	}
	change := g.host.Watch.NodesVersion()
	var down downNodes
	if !early { // an early offer needs every member, so that one that returns finds its leader as active as ever
		down = g.leader.downNodes(g)
	}
	if !down.allCaughtUp(g.rn, g.state.Members, g.lastIndex) {
		q.offer = nil
		return
	}
	if q.offer != nil && q.offer.early == early && g.now.Sub(q.offer.made) < q.offer.timeout() {
		return
	}
	if !down.allHeard(g.rn, g.state.Members, g.self) {
		return // only now and then: duties cannot tell before the next answers
	}
	until, ok := g.leader.canRest(g, g.host.LiveNodes(), down)
	if !ok {
		pace.awaitNextWrite()
		if !early {
			g.idleSince = g.now // look again after the same while
		}
		return
	}
	q.offer = &quietOffer{term: g.rn.term(), index: g.lastIndex, nodes: change, made: g.now, early: early, down: down, until: until, agreed: make(map[id.Replica]bool)}
	q.tellMembers(g, q.offer.kind(), q.offer.term, q.offer.index, down)
	q.fallQuiet(g, early)
}

// callOthers has a learner wake those who may rest while it does not: it asks for no votes, which
// would. Without a leader that is the voters, which wake the other learners; its leader, if a late message has woken it alone.
func (q *quietness) callOthers(g *Replica) {
	switch {
	case g.lead == raft.None:
		for _, r := range memberReplicas(g.state.Conf) {
			if votes(g.state.Conf, uint64(r)) {
				g.tell(r, g.state.Members[r], encodeQuiet(grouppb.Quiet_WAKE, 0, 0))
			}
		}
	case g.health.IsStalled() || g.now.Sub(g.leaderContact.heardAt) < g.silenceLimit(): // with a full disk it does not listen
		return
	default:
		g.tellReplica(id.Replica(g.lead), encodeQuiet(grouppb.Quiet_WAKE, 0, 0))
	}
	q.calledAt = g.now
}

// fallQuiet lets this replica fall quiet: a member that has agreed, or a leader all
// of whose members have. early says that the offer came before Config.QuietAfter had passed.
func (q *quietness) fallQuiet(g *Replica, early bool) {
	var relies []liveness.ReliedNode // whose node's silence must wake this replica
	var offer quietOffer
	if g.isLeader() {
		if q.offer == nil {
			return
		}
		offer = *q.offer
		members := memberReplicas(g.state.Conf)
		relies = make([]liveness.ReliedNode, 0, len(members))
		for _, r := range members {
			if r == g.self || offer.down.has(g.state.Members[r]) {
				continue
			}
			if !offer.agreed[r] {
				return
			}
			relies = append(relies, liveness.ReliedNode{Node: g.state.Members[r], Replica: r, Voter: votes(g.state.Conf, uint64(r))})
		}
	} else {
		node, ok := g.nodeOf(id.Replica(g.lead))
		if !ok {
			return
		}
		relies = append(relies, liveness.ReliedNode{Node: node, Replica: id.Replica(g.lead), Voter: votes(g.state.Conf, uint64(g.self))})
	}
	by := liveness.Quiesced{Key: &g.key, Self: g.self, Term: g.rn.term(), Led: !g.isLeader(), Nodes: offer.nodes}
	if g.isLeader() {
		by.Sessions = slices.DeleteFunc(subscriberNodes(g.state), func(n id.Node) bool { _, member := g.state.ReplicaOn(n); return member })
	}
	q.offer, g.idleSince = nil, time.Time{}
	if q.quiet || !g.host.Watch.Add(g, relies, offer.down, by) {
		return
	}
	g.host.graces.Set(g, offer.until)
	g.sessions.setRoundAlarm(g)
	g.host.placementRetries.Set(g, g.leader.rebalancer.NextRetry(offer.made))
	q.quiet, g.statusDirty = true, true
	g.leader.pace.awaitNextWrite()
	if early {
		q.deferWork(g, deferredCommit, recordCommitAfter)
	} else {
		q.trim(g)
	}
	g.log.Debug("quiet", "index", g.lastIndex)
	g.host.ticking.Remove(g)
}

// trim lets go of room that only busy times need: a node may hold ten thousand
// quiet replicas.
func (q *quietness) trim(g *Replica) {
	g.senders = nil // all members are known from the log by now
	g.sessions.forgetAbandonedOpens()
	g.beats.Trim()
	g.prompts = nil
	if g.leader.routes.IsEmpty() { // else a learner's next proposal needs a hint to its relay, before any tick
		g.hints = commithint.Leader{}
	}
	g.state.Members = g.host.members.Share(g.state.Members)
	if g.disk.isIdle() {
		g.disk.appends = nil
	}
	g.host.Log.DropCache(g.localID)
	for _, sub := range g.sessions.subs {
		sub.port.Quiesce()
	}
	g.mailbox.trim()
}

// wakeUp ends the rest. suspect is a node that may have stopped leading: the
// lease of a leader there is frozen, not valid, and would refuse the votes of
// others.
func (q *quietness) wakeUp(g *Replica, suspect id.Node) {
	if !g.isRunning() {
		return
	}
	if q.quiet {
		q.quiet, g.idleSince, g.statusDirty = false, time.Time{}, true
		q.deferred = deferredNothing
		g.log.Debug("awake", "suspect", suspect.String())
		if d := g.host.Watch.Wake(g); suspect.IsZero() {
			suspect = d
		}
		g.beats.OnWake(&g.clock, g.isLeader(), suspect.IsZero(), g.now)
		g.leader.routes.Resume(g.state.Members, suspect, g.now)
		if suspect.IsZero() && g.roleName() == api.RoleLearner {
			g.leaderContact.heardAt = g.now // the watch has heard its node all the while
		}
		g.host.ticking.Add(g)
	}
	if suspect.IsZero() || g.isLeader() || g.lead == raft.None {
		return
	}
	if node, ok := g.nodeOf(id.Replica(g.lead)); ok && node == suspect {
		// One that has only stalled has not noticed, and would go on resting.
		g.tell(id.Replica(g.lead), node, encodeQuiet(grouppb.Quiet_WAKE, 0, 0))
		g.earlyCampaign.suspectAfterQuiescence(g)
	}
}

// mustWake tells whether a message must wake a quiet replica: all but what a
// leader's last heartbeats and appends, and the answers to them, may still bring.
func (q *quietness) mustWake(g *Replica, m *raftpb.Message) bool {
	if m.GetTerm() != g.rn.term() {
		return true
	}
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		return m.GetFrom() != g.lead || m.GetCommit() > g.state.Index
	case raftpb.MsgApp:
		// An early offer can overtake a commit notice. A follower that woke for it would wait for heartbeats in vain.
		justQuiescedEarly := q.deferred != deferredNothing
		addsNothing := m.GetIndex()+uint64(len(m.GetEntries())) <= g.lastIndex && m.GetCommit() <= g.state.Index
		return !justQuiescedEarly || m.GetFrom() != g.lead || !addsNothing
	case raftpb.MsgHeartbeatResp:
		return !g.isLeader()
	case raftpb.MsgAppResp:
		return !g.isLeader() || m.GetReject()
	}
	return true
}

// onQuiet takes what another replica says about rest.
func (q *quietness) onQuiet(g *Replica, from id.Replica, node id.Node, m *grouppb.Quiet) {
	if !g.mayStep() {
		return
	}
	g.prompts.notifyRemoved(g, from, node)
	switch m.Kind {
	case grouppb.Quiet_OFFER, grouppb.Quiet_EARLY_OFFER:
		g.drainReady() // what was just committed counts
		g.store.laggards.onQuiescing(g, m)
		if g.isLeader() || g.lead != uint64(from) || m.Term != g.rn.term() || m.Index != g.lastIndex || !g.isIdle() {
			return // no answer: the leader asks again
		}
		if g.record.NeverCurrent && g.health.MayWrite() {
			currentAt(m.Index).handle(g) // recording that takes a write, so the replica agrees to the next offer
			return
		}
		early := m.Kind == grouppb.Quiet_EARLY_OFFER
		if early {
			g.monitorNearLeader() // a group in use must fail over as fast as an active one
		}
		q.fallQuiet(g, early)
		g.tell(from, node, encodeQuiet(grouppb.Quiet_AGREE, m.Term, m.Index))
	case grouppb.Quiet_AGREE:
		if q.offer == nil || m.Term != q.offer.term || m.Index != q.offer.index {
			return
		}
		q.offer.agreed[from] = true
		if g.isLeader() && q.offer.term == g.rn.term() && q.offer.index == g.lastIndex && g.isIdle() && q.offer.down.allCaughtUp(g.rn, g.state.Members, g.lastIndex) {
			q.fallQuiet(g, q.offer.early)
		}
	case grouppb.Quiet_WAKE:
		q.wakeUp(g, id.Node{})
		g.cutPause()
		g.earlyCampaign.suspectLeader(g) // the sender may be waiting for this replica's turn
	case grouppb.Quiet_IN_USE:
		g.host.Watch.NoteUse(g.state.Members[id.Replica(g.lead)])
	case grouppb.Quiet_NOT_LEADING:
		if q.quiet && g.lead == uint64(from) && m.Term == g.rn.term() {
			q.wakeUp(g, node)
		}
	}
}

// tellNotLeading tells the members that this replica does not lead any more. It is
// a courtesy: what is lost, the host's watch finds out.
func (q *quietness) tellNotLeading(g *Replica) {
	if g.state != nil {
		q.tellMembers(g, grouppb.Quiet_NOT_LEADING, g.ledTerm, 0, nil)
	}
}

// stopResting takes a replica that ends, one way or the other, out of the watch.
func (q *quietness) stopResting(g *Replica) {
	g.quietness = quietness{}
	g.host.alarms.Set(g, time.Time{})
	g.host.Watch.Wake(g)
	g.host.ticking.Add(g)
}

// tellMembers tells all other members something about rest. The message says whether it leaves out a subscriber's node.
func (q *quietness) tellMembers(g *Replica, kind grouppb.Quiet_Kind, term, index uint64, except downNodes) {
	hasSubscriber := func(d liveness.DownNode) bool { return len(g.state.Sessions.OfNode(d.Node)) > 0 }
	m := &grouppb.Quiet{Kind: kind, Term: term, Index: index, SubscriberAbsent: slices.ContainsFunc(except, hasSubscriber)}
	for _, r := range memberReplicas(g.state.Conf) {
		if r != g.self && !except.has(g.state.Members[r]) {
			g.tell(r, g.state.Members[r], grouplog.Marshal(m, wire.KindQuiet))
		}
	}
}

// encodeQuiet encodes a message about rest.
func encodeQuiet(kind grouppb.Quiet_Kind, term, index uint64) []byte {
	return grouplog.Marshal(&grouppb.Quiet{Kind: kind, Term: term, Index: index}, wire.KindQuiet)
}
