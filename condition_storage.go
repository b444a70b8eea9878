package copycat

import "errors"

// Conditions of the data directory.
const (
	// ConditionStorageFailed: the node has stopped writing. The cause is ErrStorageFailed.
	ConditionStorageFailed ConditionKind = "storage_failed"
	// ConditionDiskFull: the log refuses new entries until there is space. The cause is ErrDiskFull.
	ConditionDiskFull ConditionKind = "disk_full"
)

func (n *node) storageConditions() []Condition {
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
	return nil
}
