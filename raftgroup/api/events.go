package api

import (
	"fmt"
	"time"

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
	// EventNodeJoined and EventNodeDown come from gossip, never from a Host.
	EventNodeJoined
	EventNodeDown
	// EventVoteMoved: the replica on ByNode has taken the vote of Replica, which stays as a learner. It is told on ByNode,
	// because the leader's node may be the one that shuts down.
	EventVoteMoved
)

// String names the kind.
func (k EventKind) String() string {
	names := [...]string{"", "leader changed", "replica lost", "replica replaced", "quorum lost", "quorum regained", "node joined", "node down", "vote moved"}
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
	ByNode  id.Node    // that of the replacement
	Joined  bool       // the leader has not changed: it is the first that a new replica sees
}
