package node

import (
	"context"
	"time"
)

// lastSnapshotLimit is how long a node that stops waits for snapshots while other nodes wait for its locks and leaderships.
const lastSnapshotLimit = 2 * time.Second

// finishSnapshots keeps the log bounded for a program that runs for less time than a snapshot takes.
func (n *Node) finishSnapshots(ctx context.Context) {
	if len(n.peers.Live()) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lastSnapshotLimit)
		defer cancel()
	}
	n.host.FinishSnapshots(ctx)
}
