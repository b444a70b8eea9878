package nodestatus

import (
	"time"

	"github.com/copycat-replication/copycat/id"
)

// TakeSnapshot is copycat.TakeSnapshot. Its answer is a series of SnapshotReport values in JSON.
const TakeSnapshot Stream[SnapshotRequest] = "/take-snapshot"

// SnapshotRequest names the structure of which to take a snapshot.
type SnapshotRequest struct {
	Structure id.Structure  `json:"structure"`
	Name      string        `json:"name,omitempty"` // if known
	Timeout   time.Duration `json:"timeout_ns"`
	// Goals continue an earlier request, so that changes committed since then need no further snapshot.
	Goals []SnapshotGoal `json:"goals,omitempty"`
	// DropOlder has the replicas also drop the snapshots and the log that precede the snapshot.
	DropOlder bool `json:"drop_older,omitempty"`
}

// SnapshotGoal says how many changes the snapshot of one Raft group must cover.
type SnapshotGoal struct {
	Structure id.Structure `json:"structure"`
	Commits   uint64       `json:"commits"`
	Unopened  bool         `json:"unopened,omitempty"` // it lacks that snapshot, and no running program keeps a copy
}

// SnapshotReport says what the node waits for, or else how the request has ended.
type SnapshotReport struct {
	Stage string         `json:"stage,omitempty"` // empty in the last report
	Error string         `json:"error,omitempty"`
	Goals []SnapshotGoal `json:"goals,omitempty"`
	// Down names the nodes that are down when the older copies have been dropped. Any of them may have had a replica.
	Down []string `json:"down,omitempty"`
}
