package copycat

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/raftgroup"
)

// Conditions of the replicas on this node.
const (
	// ConditionNoQuorum: a replica has known no leader for several election timeouts, so nothing
	// commits. The cause is ErrNoQuorum.
	ConditionNoQuorum ConditionKind = "no_quorum"
	// ConditionReplicaStopped: a replica stopped after an error. The cause is ErrReplicaStopped.
	ConditionReplicaStopped ConditionKind = "replica_stopped"
	// ConditionAwaitingSnapshot: a replica cannot start until it has fetched its lost or corrupt
	// snapshot from another node. The cause is ErrNoReplica.
	ConditionAwaitingSnapshot ConditionKind = "awaiting_snapshot"
	// ConditionSnapshotLost: a running replica's snapshot file is missing or corrupt, and no other node has
	// supplied it. The replica could not restart. The cause is ErrDataDir.
	ConditionSnapshotLost ConditionKind = "snapshot_lost"
	// ConditionSnapshotNotFetched: a replica cannot get its group's snapshot, so it cannot compact
	// its log, and may be unable to catch up. The cause is that of the last attempt.
	ConditionSnapshotNotFetched ConditionKind = "snapshot_not_fetched"
)

func (n *node) replicaConditions() (found []Condition) {
	h := n.host.Load()
	for g := range h.Statuses() {
		c := Condition{Severity: SeverityCritical, Structure: g.Group.Structure}
		switch {
		case g.Deleted, g.DiskFull, g.Failed && errors.Is(g.LastError, ErrStorageFailed):
			continue // about to be removed, or covered by the node's storage condition
		case g.Failed:
			c.Kind, c.Cause = ConditionReplicaStopped, cmp.Or(g.LastError, ErrReplicaStopped)
			c.Remedy = "restart the node; otherwise the group replaces the replica after ReplaceAfter if it has a spare node"
		case g.Role == raftgroup.RoleAwaitingSnapshot:
			c.Kind, c.Cause = ConditionAwaitingSnapshot, withLast(fmt.Errorf("%w: its snapshot is unusable", ErrNoReplica), g.LastError)
			c.Remedy = "start a node that holds another replica; if there is none, restore this node from a backup"
		case g.QuorumLost:
			explained, _ := h.GroupStatus(g.Group.Structure)
			c.Kind, c.Cause = ConditionNoQuorum, withLast(fmt.Errorf("%w: %s", ErrNoQuorum, cmp.Or(explained.Waits, "no leader is known")), g.LastError)
			c.Remedy = "start or reconnect a majority of the voters; if their disks are lost, see copycat recover -h"
		case errors.Is(g.SnapshotError, raftgroup.ErrSnapshotLost):
			c.Kind, c.Cause = ConditionSnapshotLost, fmt.Errorf("%w: %w", ErrDataDir, g.SnapshotError)
			c.Remedy = "keep the subscribers running, so that one produces a new snapshot; or put the file back, or start a node with another replica"
		case g.SnapshotError != nil:
			c.Kind, c.Severity, c.Cause = ConditionSnapshotNotFetched, SeverityWarning, g.SnapshotError
			c.Remedy = "check this node's free disk space and its connections to the other replicas; upgrade it if the format is newer"
		default:
			continue
		}
		found = append(found, c)
	}
	return found
}

// withLast adds the most recent error, if there is one, to a cause.
func withLast(cause, last error) error {
	if last == nil {
		return cause
	}
	return fmt.Errorf("%w; last error: %w", cause, last)
}
