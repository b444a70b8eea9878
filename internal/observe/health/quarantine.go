package health

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

func (f *Facts) quarantineConditions() []Condition {
	var all []Condition
	for _, c := range f.Conflicts {
		cond := Condition{
			Kind: condition.HistoryConflict, Severity: condition.Warning, Structure: c.Group.Structure, Peer: c.Peer.String(), Cause: c.Err,
			Remedy: "the group replaces the replica that contradicts it; find the disk that went back in time, and check the quarantined replica for lost changes",
		}
		if c.Disputed {
			cond.Severity = condition.Critical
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
		c.Severity, c.Remedy = condition.Warning, purgeRemedy(c.Structure)
		if c.Kind == condition.ReplicaSuperseded && c.Structure != catalog.ID {
			c.Remedy = "it may hold lost changes: save them with copycat backup -superseded, or " + c.Remedy
		}
		if awaitsReplacement {
			c.Severity = condition.Critical
			c.Remedy = "the node is getting a new replica, which needs a majority of the other voters; afterwards, " + c.Remedy
		}
		all = append(all, c)
	}
	for _, q := range slices.Backward(f.Quarantined) {
		s := q.Group.Structure
		kept(Condition{Kind: condition.ReplicaQuarantined, Structure: s, Peer: q.Leader.String(), Cause: q.Err()}, f.Joining[s])
	}
	for _, a := range slices.Backward(f.Aside) {
		if s := a.Group.Structure; !a.Contradicts {
			cause := fmt.Errorf("replica %d is quarantined: %w: %s", a.Replica, wal.ErrDamage, a.Why)
			kept(Condition{Kind: condition.ReplicaCorrupt, Structure: s, Cause: cause}, f.Joining[s])
		}
	}
	for _, g := range slices.Backward(f.Superseded) {
		kept(Condition{Kind: condition.ReplicaSuperseded, Structure: g.Structure, Cause: fmt.Errorf("group %s: %w", g, api.ErrRebuilt)}, false)
	}
	return all
}

func purgeRemedy(s id.Structure) string {
	name := s.String()
	switch s {
	case id.Structure{}:
		name = "unknown"
	case catalog.ID:
		name = "catalog"
	}
	return "look at the kept replica with copycat inspect; to remove it, run copycat purge -structure " + name
}
