package hashiraft

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
)

// Snapshot has one FSM persist a snapshot, and waits until every replica holds it. That FSM may be on another node.
// If no log was committed since the last snapshot, it produces none and succeeds. timeout bounds the whole call,
// unless it is 0. The errors are those of [copycat.TakeSnapshot].
//
// Unlike the result of raft.Raft.Snapshot, the future is complete and cannot open the snapshot. Use copycat.Backup
// to get a copy.
func (g *Group) Snapshot(timeout time.Duration) raft.Future {
	ctx, cancel := within(context.Background(), timeout)
	defer cancel()
	return future{err: copycat.TakeSnapshot(ctx, g.node, &g.id)}
}
