package copycat

import (
	"errors"
	"fmt"
	"time"
)

// Conditions of the data directory.
const (
	// ConditionStorageFailed: the node has stopped writing. The cause is ErrStorageFailed.
	ConditionStorageFailed ConditionKind = "storage_failed"
	// ConditionDiskFull: the log refuses new entries until there is space. The cause is ErrDiskFull.
	ConditionDiskFull ConditionKind = "disk_full"
	// ConditionLogStalled: a write to the log has not completed for seconds. The cause is ErrDataDir.
	ConditionLogStalled ConditionKind = "log_stalled"
	// ConditionLogLost: this process started without a part of its log, or has found entries that it
	// cannot read. The cause is ErrDataDir.
	ConditionLogLost ConditionKind = "log_lost"
	// ConditionColdStoreFailed: old entries cannot move to the cold store, so the log grows. The cause is ErrDataDir.
	ConditionColdStoreFailed ConditionKind = "cold_store_failed"
)

// stalledAfter is how long the log may take for one write.
const stalledAfter = 2 * time.Second

func (n *node) storageConditions() []Condition {
	found, faults, loss := n.writeConditions(), n.wal.Faults(), n.logLoss
	if faults.LostEntries > 0 {
		loss = fmt.Errorf("%d log entries of %d replicas are unreadable", faults.LostEntries, faults.LostGroups)
	}
	if loss != nil {
		found = append(found, Condition{
			Kind: ConditionLogLost, Severity: SeverityWarning, Cause: fmt.Errorf("%w: %w", ErrDataDir, loss),
			Remedy: "check the disk; other replicas repair this node, and a structure without any must be restored from a backup",
		})
	}
	if faults.Cold != nil {
		found = append(found, Condition{
			Kind: ConditionColdStoreFailed, Severity: SeverityWarning, Cause: fmt.Errorf("%w: cold store: %w", ErrDataDir, faults.Cold),
			Remedy: "check the disk and the permissions of wal/cold, then restart the node",
		})
	}
	return found
}

// writeConditions say why the log takes no entries.
func (n *node) writeConditions() []Condition {
	switch err := n.wal.LastHealth(); {
	case errors.Is(err, ErrStorageFailed):
		return []Condition{{
			Kind: ConditionStorageFailed, Severity: SeverityCritical, Cause: err,
			Remedy: "check the disk and the data directory, then restart the node",
		}}
	case errors.Is(err, ErrDiskFull):
		return []Condition{{
			Kind: ConditionDiskFull, Severity: SeverityCritical, Cause: err,
			Remedy: "free disk space, inodes or file descriptors; the node resumes by itself",
		}}
	}
	if wait := n.host.Load().Troubles().LogWait; wait >= stalledAfter {
		return []Condition{{
			Kind: ConditionLogStalled, Severity: SeverityCritical,
			Cause:  fmt.Errorf("%w: a write to the log has been pending for %s", ErrDataDir, wait.Round(time.Second)),
			Remedy: "check whether the disk is hung, frozen or overloaded; the node resumes by itself",
		}}
	}
	return nil
}
