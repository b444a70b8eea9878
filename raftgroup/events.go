package raftgroup

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
)

// EventKind says what an Event is about.
type EventKind uint8

// The kinds of events.
const (
	// EventLeaderChanged: the group has a leader that it had not a moment ago, as this
	// replica sees it. After a time without any, that may be the one of before.
	EventLeaderChanged EventKind = iota + 1
	// EventReplicaLost: the leader, on whose node this is told, gives up a
	// replica whose node is gone; it is to be replaced.
	EventReplicaLost
	// EventReplicaReplaced: By has taken the place of Replica. Told on the leader's node.
	EventReplicaReplaced
	// EventQuorumLost: this replica has known no leader for several election
	// time-outs. Nothing is committed, as far as it can see.
	EventQuorumLost
	// EventQuorumRegained: there is a leader again.
	EventQuorumRegained
)

// String names the kind.
func (k EventKind) String() string {
	names := [...]string{"", "leader changed", "replica lost", "replica replaced", "quorum lost", "quorum regained"}
	if k > 0 && int(k) < len(names) {
		return names[k]
	}
	return fmt.Sprintf("event %d", uint8(k))
}

// Event is something that happened to a group, as one of its replicas saw it.
type Event struct {
	Kind    EventKind
	Group   id.Group
	At      time.Time
	Replica id.Replica // the leader, or the replica that was lost or replaced
	Node    id.Node    // its node; zero if not known here
	By      id.Replica // the replacement
	ByNode  id.Node
}

// quorumLostAfter is how many election time-outs a replica knows no leader
// before it says that the quorum is lost: an election takes one or two.
const quorumLostAfter = 5

// emit tells the host's observer. It runs in the step.
func (g *Group) emit(e Event) {
	if f := g.host.cfg.Events; f != nil {
		e.Group, e.At = g.key, g.now
		f(e)
	}
}

// noteLeader tells of a new leader.
func (g *Group) noteLeader() {
	if g.lead == raft.None {
		return
	}
	g.emitLeader(EventLeaderChanged)
	g.leaderContact.found(g.now)
	g.noteQuorum()
}

// emitLeader tells of an event that names the leader.
func (g *Group) emitLeader(kind EventKind) {
	r := id.Replica(g.lead)
	g.emit(Event{Kind: kind, Replica: r, Node: g.state.Members[r]})
}

// noteQuorum notes that a leader is heard.
func (g *Group) noteQuorum() {
	if g.quorumLost {
		g.quorumLost, g.statusDirty = false, true
		g.emitLeader(EventQuorumRegained)
	}
}

// watchQuorum is called with every tick.
func (g *Group) watchQuorum() {
	if g.lead != raft.None && !g.leaderContact.unheardByLearner(g) {
		g.noteQuorum() // a learner's may be the leader of before, which is no change to raft
		return
	}
	since := g.leaderContact.lostAt
	if g.quorumLost || g.state.Deleted || since.IsZero() || g.now.Sub(since) < quorumLostAfter*g.election() {
		return
	}
	g.quorumLost, g.statusDirty = true, true
	g.emit(Event{Kind: EventQuorumLost})
}

// progress says up to where each member has the log, as its leader knows it.
func (g *Group) progress() map[id.Replica]uint64 {
	if !g.isLeader() {
		return nil
	}
	out := make(map[id.Replica]uint64)
	g.rn.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) { out[id.Replica(r)] = pr.Match })
	return out
}
