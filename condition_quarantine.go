package copycat

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/wal"
)

// Conditions of replicas that contradict each other, or that a node keeps and does not use.
const (
	// ConditionHistoryConflict: the replica here and the one on Peer contradict each other. The cause is
	// ErrHistoryConflict. It is critical until a leader has ruled which one is right, and then a
	// warning for ten minutes on the nodes whose replicas stay.
	ConditionHistoryConflict ConditionKind = "history_conflict"
	// ConditionReplicaQuarantined: a replica here contradicted its group, whose leader was on Peer. The cause
	// is ErrHistoryConflict. It is critical while the node gets a new replica, and then a warning until it is purged.
	ConditionReplicaQuarantined ConditionKind = "replica_quarantined"
	// ConditionReplicaCorrupt: the log of a replica here is corrupt. It is critical while the node
	// gets a new replica, and then a warning until it is purged.
	ConditionReplicaCorrupt ConditionKind = "replica_corrupt"
	// ConditionReplicaSuperseded: an operator rebuilt the structure from another replica than the one
	// here. The cause is ErrRebuilt. It is a warning until the replica is purged.
	ConditionReplicaSuperseded ConditionKind = "replica_superseded"
)

func (n *node) quarantineConditions() []Condition {
	host := n.host.Load()
	var all []Condition
	for _, c := range host.Conflicts() {
		cond := Condition{
			Kind: ConditionHistoryConflict, Severity: SeverityWarning, Structure: c.Group.Structure, Peer: c.Peer.String(), Cause: c.Err,
			Remedy: "the group replaces the replica that contradicts it; find the disk that went back in time, and check the quarantined replica for lost changes",
		}
		if c.Disputed {
			cond.Severity = SeverityCritical
			cond.Remedy = "bring the other voters back so that a majority can decide; if they are lost, choose a history with copycat recover"
		}
		all = append(all, cond)
	}
	// Of several replicas of one structure that are kept for one reason, the newest is shown.
	seen := make(map[conditionKey]bool)
	kept := func(c Condition, awaitsReplacement bool) {
		if seen[c.key()] {
			return
		}
		seen[c.key()] = true
		c.Severity, c.Remedy = SeverityWarning, purgeRemedy(c.Structure)
		if awaitsReplacement {
			c.Severity = SeverityCritical
			c.Remedy = "the node is getting a new replica, which needs a majority of the other voters; afterwards, " + c.Remedy
		}
		all = append(all, c)
	}
	for _, q := range slices.Backward(host.Quarantined()) {
		s := q.Group.Structure
		kept(Condition{Kind: ConditionReplicaQuarantined, Structure: s, Peer: q.Leader.String(), Cause: q.Err()}, host.Joining(s))
	}
	for _, a := range slices.Backward(host.Aside()) {
		if s := a.Group.Structure; !a.Contradicts {
			cause := fmt.Errorf("replica %d was set aside: %w: %s", a.Replica, wal.ErrDamage, a.Why)
			kept(Condition{Kind: ConditionReplicaCorrupt, Structure: s, Cause: cause}, host.Joining(s))
		}
	}
	for _, g := range slices.Backward(host.Kept()) {
		kept(Condition{Kind: ConditionReplicaSuperseded, Structure: g.Structure, Cause: fmt.Errorf("group %s: %w", g, ErrRebuilt)}, false)
	}
	return all
}

func purgeRemedy(s ID) string {
	name := s.String()
	switch s {
	case ID{}:
		name = "unknown"
	case catalog.ID:
		name = "catalog"
	}
	return "look at the kept replica with copycat inspect; to remove it, stop the node and run copycat purge -structure " + name
}
