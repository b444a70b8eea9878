package raftgroup

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
)

// The payload of a message between replicas is one byte of kind and a body.
const (
	wireRaft           = 1  // a raftpb.Message
	wireSnapshotReport = 2  // an offered snapshot was not taken
	wireQuiet          = 3  // a grouppb.Quiet: whether there is anything left to do
	wirePing           = 4  // a grouppb.NodePing, of no group: from host to host
	wirePong           = 5  // a grouppb.NodePong, likewise
	wireRelay          = 6  // an append without its entries, to be passed on (group_relay.go)
	wireRelayed        = 7  // a raftpb.Message that another replica passes on for its sender
	wireRemovedNotice  = 8  // nothing: the receiver was removed or contradicts the sender, and had better ask (replica_standing.go)
	wireNoRoom         = 9  // the index behind which an append was dropped (leader_backlog.go)
	wireCommitHint     = 10 // a term and an index: what is committed once the receiver has it (group_commithint.go)
	wireMembership     = 11 // a term and a raftpb.SnapshotMetadata: what the sender has applied (group_toldmembership.go)
)

// send hands a raft message to the network. A message that is lost is raft's
// normal case; what raft has to be told is that the follower is not reached,
// or it would go on to stream into the void.
func (g *Group) send(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		pauses := g.announcePause(m)
		if len(m.Context) > 0 && !pauses && !g.votes(m.GetTo()) {
			// A learner confirms no read: without the context, it gets heartbeats only on ticks. While
			// clocks are slow it gets all, since any of them may be the one that tells it of the pause.
			if !g.heartbeats.ticking {
				return
			}
			m.Context = nil
		}
		if g.heartbeats.isRedundant(m) && (!pauses || g.votes(m.GetTo())) { // appends to a learner may wait for one: see route.send
			g.leader.pauses.noteWord(m.GetTo(), g.state.Members, g.now)
			return
		}
		g.sentReads.sent(m)
	case raftpb.MsgHeartbeatResp:
		if string(m.GetContext()) == hintEcho {
			return
		}
	case raftpb.MsgApp:
		if g.hints.isRedundant(m) {
			return
		}
		if g.isLargeProbe(m) {
			m.Entries = nil
		}
		g.repeatPause(m)
	case raftpb.MsgPreVote:
		if g.lastIndex < g.hasLostUpTo() {
			return // as the leader, it would overwrite committed entries
		}
	case raftpb.MsgPreVoteResp:
		if m.GetReject() {
			g.tellMembership(id.Replica(m.GetTo()))
		}
	case raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		return // only a leader asks, and only for itself: one that has stepped down meanwhile gets no answer
	}
	to := id.Replica(m.GetTo())
	node, ok := g.nodeOf(to)
	if !ok || g.acked.repeated(m, g.now, max(g.host.cfg.TickInterval, g.pauseTime())) {
		return
	}
	if m.GetType() == raftpb.MsgSnap {
		listed := grouplog.InConf(m.GetSnapshot().GetMetadata().GetConfState(), m.GetTo())
		g.leader.rebalancer.noteUnserved(to, !listed)
		if !listed {
			// Raft would ignore it silently on the other side. This member was
			// seeded, so it needs the log; if that is gone, only a newer snapshot helps.
			g.rn.ReportSnapshot(m.GetTo(), raft.SnapshotFailure)
			g.leader.snapshotWanted = true
			return
		}
		g.leader.noteOffer(m)
	}
	if m.GetType() == raftpb.MsgApp && (g.leader.backlogs.follow(m) || g.leader.routes.viaRelay(g, m)) {
		return
	}
	if err := g.transmit(node, m); err != nil {
		g.log.Debug("message not sent", "to", node, "type", m.GetType().String(), "error", err)
		switch {
		case m.GetType() == raftpb.MsgSnap:
			g.rn.ReportSnapshot(m.GetTo(), raft.SnapshotFailure)
		case m.GetType() == raftpb.MsgApp && errors.Is(err, ErrBusy):
			put(&g.leader.backlogs, m.GetTo(), backlog{next: m.GetIndex() + 1, last: m.GetIndex() + uint64(len(m.GetEntries()))})
		case m.GetType() == raftpb.MsgApp:
			g.rn.ReportUnreachable(m.GetTo())
			delete(g.leader.routes.flows, m.GetTo())
		case m.GetType() == raftpb.MsgProp && !errors.Is(err, ErrBusy):
			for _, sub := range g.subs {
				sub.prop.Refused()
			}
		case m.GetType() == raftpb.MsgProp:
			g.onQueueFull(m)
		}
	}
}

// isLargeProbe reports whether an append with a large entry goes to a follower of which raft does not know how far
// it is. Raft repeats that with each heartbeat until it is answered, and the copies fill the queue that all groups
// share. One without entries finds out the same, but at the log's beginning: see onMessage.
func (g *Group) isLargeProbe(m *raftpb.Message) (probes bool) {
	if len(m.GetEntries()) == 0 || len(m.GetEntries()[0].GetData()) <= maxMessageBytes || m.GetIndex() == 0 {
		return false
	}
	g.rn.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) {
		probes = probes || r == m.GetTo() && pr.State == tracker.StateProbe
	})
	return probes
}

// onQueueFull has a batch that found no room on the way to the leader sent again.
func (g *Group) onQueueFull(m *raftpb.Message) {
	b, err := grouplog.DecodeBatch(m.GetEntries()[0].GetData())
	if err != nil {
		g.onRecordDropped()
		return
	}
	if sub := g.bySession[b.Session]; sub != nil {
		sub.prop.NoRoom(b.First)
	}
}

// transmit gives a message to the network.
func (g *Group) transmit(node id.Node, m *raftpb.Message) error {
	g.showHistory(m)
	payload, parts, err := raftcodec.Encode(wireRaft, m)
	if err != nil {
		return err
	}
	err = g.host.net.Send(node, Message{
		Group: g.key, From: g.self, To: id.Replica(m.GetTo()), Payload: payload, Parts: parts, Urgent: urgent(m), Patient: g.isPatient(m),
	})
	if err == nil && m.GetType() == raftpb.MsgApp {
		g.heartbeats.noteAppend(m.GetTo())
	}
	return err
}

// tell sends another replica what is no message of raft's. It may be lost.
func (g *Group) tell(to id.Replica, node id.Node, payload []byte) {
	if err := g.host.net.Send(node, Message{Group: g.key, From: g.self, To: to, Payload: payload, Urgent: true}); err != nil {
		g.log.Debug("message not sent", "to", node, "kind", payload[0], "error", err)
	}
}

// isPatient tells what only helps a member to catch up: what others have for its node,
// changes above all, must not wait behind it for long.
func (g *Group) isPatient(m *raftpb.Message) bool {
	n := len(m.GetEntries())
	return n > 0 && m.GetType() == raftpb.MsgApp && m.GetEntries()[n-1].GetIndex() < g.lastIndex
}

// urgent tells what must not wait behind bulk: elections, heartbeats, acknowledgements.
func urgent(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgProp, raftpb.MsgSnap:
		return false
	}
	return true
}

// nodeOf finds the node of a replica: a member, one about to be, or one that
// spoke to us. A new replica that is still far behind in the log knows its
// leader only from the leader's messages.
func (g *Group) nodeOf(r id.Replica) (id.Node, bool) {
	if n, ok := g.state.Members[r]; ok {
		return n, true
	}
	for _, i := range g.state.Intents {
		if i.Replica == r {
			return i.Node, true
		}
	}
	n, ok := g.seenOn[r]
	return n, ok
}

// maxSeenOn bounds the replicas of which the log does not tell where they are: there
// are as many as it gave out IDs for in the stretch that a new replica lacks.
const maxSeenOn = 2 * grouplog.MaxIntents

// noteNode notes where a replica speaks from, if the log does not tell.
func (g *Group) noteNode(r id.Replica, node id.Node) {
	if g.state.Members[r] == node || node.IsZero() {
		return
	}
	if g.seenOn == nil || len(g.seenOn) >= maxSeenOn { // who is real speaks again
		g.seenOn = make(map[id.Replica]id.Node)
	}
	g.seenOn[r] = node
}

// receive takes a message off the network: decoded and checked outside the
// step, queued for it. It never blocks.
func (g *Group) receive(from id.Node, m Message) error {
	payload := m.Bytes()
	if len(payload) == 0 {
		return fmt.Errorf("%w: empty", errBadMessage)
	}
	switch payload[0] {
	case wireRaft, wireRelayed:
		rm, err := raftcodec.Decode(payload[1:])
		if err != nil {
			return fmt.Errorf("%w: %w", errBadMessage, err)
		}
		frame := m
		if payload[0] == wireRelayed {
			if rm.GetType() != raftpb.MsgApp {
				return fmt.Errorf("%w: group %s: %s of replica %d, passed on by %d", errBadMessage, m.Group, rm.GetType(), rm.GetFrom(), m.From)
			}
			frame.From, from = id.Replica(rm.GetFrom()), id.Node{} // its sender is elsewhere
		}
		if err := validateMessage(rm, frame, g.self); err != nil {
			return err
		}
		if len(rm.GetEntries()) > 0 && rm.GetType() == raftpb.MsgApp && !g.hasRoom() {
			g.refuse(from, rm)
			return ErrBusy
		}
		if !g.post(event{message: rm, from: from, size: len(payload) + eventOverhead, urgent: urgent(rm)}) {
			return ErrBusy
		}
	case wireSnapshotReport:
		return g.postRemote(len(payload), func() {
			if g.isLeader() {
				g.rn.ReportSnapshot(uint64(m.From), raft.SnapshotFailure)
			}
		})
	case wireRelay:
		x, err := decodeRelayed(m, payload, g.self)
		if err != nil {
			return err
		}
		return g.postRemote(len(payload), func() { g.relay(x) })
	case wireQuiet:
		var q grouppb.Quiet
		if err := decode(payload[1:], &q); err != nil {
			return err
		}
		return g.postRemote(len(payload), func() { g.onQuiet(m.From, from, &q) })
	case wireNoRoom:
		index, n := binary.Uvarint(payload[1:])
		if n <= 0 || index > maxNumber {
			return fmt.Errorf("%w: group %s: an append that replica %d has dropped", errBadMessage, m.Group, m.From)
		}
		return g.postRemote(len(payload), func() { g.onNoRoom(m.From, index) })
	case wireCommitHint:
		h, err := decodeCommitHint(m, payload, g.self)
		if err != nil {
			return err
		}
		if !g.post(event{hint: &h, size: len(payload) + eventOverhead, urgent: true}) {
			return ErrBusy
		}
	case wireMembership:
		told, err := decodeMembership(m, payload, g.self)
		if err != nil {
			return err
		}
		return g.postRemote(len(payload), func() { g.onMembership(told) })
	case wireRemovedNotice:
		if m.To == g.self { // and not the replica that was here before
			return g.postRemote(len(payload), g.onRemovedNotice)
		}
	default:
		return fmt.Errorf("%w: kind %d", ErrNewerFormat, payload[0])
	}
	return nil
}

// isFromLeader reports whether only a leader sends such a message. A leader that has restarted or
// stepped down still sends others, such as pre-votes, and those are no evidence that it leads.
func isFromLeader(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap, raftpb.MsgTimeoutNow:
		return true
	}
	return false
}

// onMessage steps a message of another replica.
func (g *Group) onMessage(m *raftpb.Message, from id.Node) {
	if g.rn == nil || g.failure != nil || g.diskFull {
		return
	}
	g.noteNode(id.Replica(m.GetFrom()), from)
	g.notifyRemoved(id.Replica(m.GetFrom()), from)
	if !g.vetHistory(m) {
		return
	}
	g.leader.routes.onAnswer(g, m)
	switch {
	case m.GetFrom() == g.lead && isFromLeader(m):
		g.leaderContact.heardAt = g.now
	case m.GetType() == raftpb.MsgPreVote || m.GetType() == raftpb.MsgVote: // who asks does not hear the leader
		g.cutPause()
	case g.isLeader():
		g.leader.pauses.noteHeard(m.GetFrom(), g.state.Conf.GetVoters(), g.now)
		g.leader.pauses.noteWord(m.GetFrom(), g.state.Members, g.now)
	}
	if g.quietness.quiet && g.mustWake(m) {
		g.wakeUp(id.Node{})
	}
	if g.earlyCampaign.isLastWord(m, g.now) { // of a leader that was given up before, or by that waking
		return
	}
	if g.isAhead(m) || g.isRepeat(m) {
		g.drainReady() // appends of this very step may have made the log longer, or shorter
		if g.failure != nil || g.diskFull || g.isRepeat(m) {
			return
		}
	}
	if (ownLog{last: g.lastIndex, leads: g.isLeader(), echoes: g.sentReads}).contradicts(m) {
		g.onContradiction(m, from)
		return
	}
	switch m.GetType() {
	case raftpb.MsgSnap:
		g.onSnapshotOffer(m, from)
		return
	case raftpb.MsgApp:
		if m.GetCommit() > m.GetIndex()+uint64(len(m.GetEntries())) {
			g.snaps.logUntil = g.now.Add(logFirst)
		}
	case raftpb.MsgTimeoutNow:
		// Raft does not campaign before a change of the members is applied, which may have come in this step.
		// And where much is written, a little is always left.
		g.commitHinted()
		g.drainReady()
		if g.catchingUp || g.failure != nil || g.diskFull {
			return // the leader goes on after an election time-out, and may hand over the lead again
		}
	case raftpb.MsgPreVote, raftpb.MsgVote:
		g.onVoteRequest(m)
	case raftpb.MsgPreVoteResp:
		if m.GetReject() {
			g.tellMembership(id.Replica(m.GetFrom()))
		}
	case raftpb.MsgProp:
		if g.isLeader() {
			if !g.takesForwarded(m) {
				return
			}
			g.hints.noteProposals(m)
			for _, e := range m.GetEntries() {
				grouplog.StampClock(e.GetData(), g.clock())
			}
		} else {
			m.From = new(uint64(g.self)) // raft passes it on, and whoever gets it sees that it comes from here
		}
	case raftpb.MsgAppResp:
		switch {
		case m.GetReject():
			g.leader.routes.onGap(g, id.Replica(m.GetFrom()))
		case m.GetIndex() == 0 && m.GetTerm() == g.term():
			return // it answers a message of an older term; raft would take it for "my log is empty", and send all
		case g.isLeader():
			g.heartbeats.noteAck(m.GetFrom(), m.GetIndex())
		}
	}
	if err := g.rn.Step(m); err != nil && !errors.Is(err, raft.ErrProposalDropped) {
		g.log.Debug("message refused", "type", m.GetType().String(), "from", m.GetFrom(), "error", err)
	}
	if m.GetType() == raftpb.MsgAppResp && !m.GetReject() {
		g.sendBacklog(m.GetFrom())
	}
	if m.GetType() == raftpb.MsgHeartbeat || m.GetType() == raftpb.MsgApp && m.GetRejectHint() > 0 {
		g.notePause(m)
	}
	if len(g.confirmations) > 0 {
		g.noteVoterReply(m)
	}
}
