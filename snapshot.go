package copycat

import (
	"context"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node"
)

// Errors of TakeSnapshot.
var (
	// ErrNoSnapshot: no subscriber could produce a snapshot. The text gives each subscriber's reason.
	ErrNoSnapshot = fault.ErrNoSnapshot
	// ErrReplicaAway: the snapshot exists, but the nodes that the text names lack it. The other replicas have it.
	// The Compact of a map or a sharded store also names the nodes that keep their older snapshot or log.
	ErrReplicaAway = fault.ErrReplicaAway
)

// TakeSnapshot has a subscriber produce a snapshot of a structure, and every replica store it. After a nil result,
// each replica holds a snapshot that covers all changes committed before the call, so a subscriber that starts
// on one of them replays none of those changes. A sharded store includes its shards.
//
// It works on any node, with or without a subscription or a keyring. If a snapshot already covers the last change,
// no new one is produced. Otherwise the subscribers are asked in turn, oldest first. One that takes no changes for
// 10 s is passed over, so do not call it from Apply or from the loop that reads the commits. The call waits
// for a quorum, a slow producer and slow transfers until ctx ends.
//
// The snapshot makes its producer's state permanent, even a wrong one, so take it before you deploy new code.
// An incomplete copy never produces it, and neither does a subscriber that has shown no state (see [AllowEmpty]).
// A failed call leaves no request that a later subscriber could serve.
//
// The errors are ErrNoSnapshot, ErrReplicaAway, ErrUnknownStructure, ErrDeleted, ErrRebuilt, and errors.ErrUnsupported if
// cc is a wrapper or a mock. It is safe to repeat the call after any of them.
func TakeSnapshot(ctx context.Context, cc CopyCat, id *ID) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	if err := n.CheckID(id); err != nil {
		return err
	}
	_, err = n.Structures().TakeSnapshot(ctx, nodestatus.SnapshotRequest{Structure: *id}, func(string) {})
	return err
}
