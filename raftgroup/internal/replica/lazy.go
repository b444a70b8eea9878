package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
)

// lazyEvents names the events that need no step of their own. They stay in the mailbox until another event or a
// tick brings one. To Raft they are delayed.
//
// Each step lists them at its end, and the mailbox drops the list when the next step is scheduled. So only the
// step decides, also about the one message that is sent outside it: a replica that has stopped or has seen
// a new term lists nothing.
type lazyEvents struct {
	write *pendingAppend // the only append in flight, if its success is such an event
	ack   preparedAck    // to send when write is durable

	// These followers' acknowledgements of committed entries are such events.
	followers    []uint64
	term, commit uint64
}

// preparedAck is a follower's acknowledgement of an append. Without a message, there is nothing to send.
type preparedAck struct {
	message *raftpb.Message
	leader  id.Node
}

// hasMessage reports whether a message can wait.
func (l *lazyEvents) hasMessage(m *raftpb.Message) bool {
	return isAck(m) && m.GetTerm() == l.term && m.GetIndex() <= l.commit && slices.Contains(l.followers, m.GetFrom())
}

func isAck(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgAppResp && !m.GetReject() }

// listLazyEvents ends a step. It returns nil if every event needs a step.
func (g *Replica) listLazyEvents() *lazyEvents {
	l := &g.lazy
	*l = lazyEvents{followers: l.followers[:0], term: g.hardState.GetTerm(), commit: g.hardState.GetCommit()}
	switch {
	case !g.mayStep() || g.health.HasShortage():
		return nil
	case g.quietness.quiet: // it gets no ticks
		return nil
	case g.isLeader():
		l.listForLeader(g)
	default:
		l.listForFollower(g)
	}
	return l
}

// listForFollower lists a write whose only effect is one acknowledgement.
func (l *lazyEvents) listForFollower(g *Replica) {
	write := g.unawaitedWrite()
	if write == nil || g.hinted.Hinted() > l.commit || !g.relay.IsIdle() { // a relay passes on only what is durable
		return
	}
	ack, count := write.remoteResponses(g.self)
	if count != 1 || !isAck(ack) || ack.GetTerm() != l.term {
		return
	}
	if leader, known := g.nodeOf(id.Replica(ack.GetTo())); known {
		l.write, l.ack = write, preparedAck{ack, leader}
	}
}

// listForLeader lists a write that cannot commit anything yet, and the voters that need nothing more from the leader.
func (l *lazyEvents) listForLeader(g *Replica) {
	if g.followsEveryAck() {
		return
	}
	voters, acked := 0, uint64(0) // without the leader
	g.rn.WithProgress(func(member uint64, kind raft.ProgressType, pr tracker.Progress) {
		if kind != raft.ProgressTypePeer || member == uint64(g.self) {
			return
		}
		voters, acked = voters+1, max(acked, pr.Match)
		wasSentAll := pr.State == tracker.StateReplicate && !pr.IsPaused() && pr.Next > g.lastIndex
		if wasSentAll && pr.Match < l.commit {
			l.followers = append(l.followers, member)
		}
	})
	if len(l.followers) > 0 && g.rn.BasicStatus().LeadTransferee != raft.None {
		l.followers = l.followers[:0]
	}
	if voters == 0 || acked > l.commit || !g.hints.IsIdle() { // the write may cause a commit, or a commit hint
		return
	}
	if write := g.unawaitedWrite(); write != nil {
		if _, count := write.remoteResponses(g.self); count == 0 {
			l.write = write
		}
	}
}

// followsEveryAck reports whether a leader acts on acknowledgements that commit nothing.
func (g *Replica) followsEveryAck() bool {
	sendsMore := !g.leader.backlogs.IsEmpty() || g.store.sends.withheld
	return sendsMore || !g.reads.isIdle() || g.leader.standby != nil
}

// unawaitedWrite returns the only append in flight, if it has just entries, and no commit or proposal waits for it.
func (g *Replica) unawaitedWrite() *pendingAppend {
	if len(g.disk.appends) != 1 || g.disk.unanswered != 1 || g.state.Index < g.hardState.GetCommit() {
		return nil
	}
	write := g.disk.appends[0]
	if len(write.updates[0].Entries) == 0 || write.install != nil || write.adopt != nil {
		return nil
	}
	if slices.ContainsFunc(g.sessions.subs, func(sub *Session) bool { return sub.prop.Unsent() > 0 }) {
		return nil
	}
	return write
}

// remoteResponses counts the responses that go to other replicas, and returns the last one.
func (a *pendingAppend) remoteResponses(self id.Replica) (last *raftpb.Message, count int) {
	for _, m := range a.responses {
		if m.GetTo() != uint64(self) {
			last, count = m, count+1
		}
	}
	return last, count
}

// finishLazyWrite takes the success of an append outside the step, and reports whether the last step allowed that.
func (g *Replica) finishLazyWrite() bool {
	ack, size, ok := g.mailbox.putLazyWrite(g.host.Clock)
	if !ok {
		return false
	}
	g.disk.count(-size, g.host.unwritten)
	if ack.message == nil {
		return true
	}
	if err := g.encodeAndSend(ack.leader, ack.message, false); err != nil {
		g.log.Debug("acknowledgement not sent", "to", ack.leader, "error", err)
		return true
	}
	switch {
	case !g.host.ready.IsEmpty(): // a worker flushes after those steps
	case g.host.Files.HasAppends(): // the acknowledgements of other groups should share the write
		g.schedule()
	default:
		g.host.Network.Flush()
	}
	return true
}
