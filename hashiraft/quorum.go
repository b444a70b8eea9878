package hashiraft

import (
	"context"
	"sync"

	"github.com/copycat-replication/copycat"
)

// quorumWatch tells whether a subscription's node has lost its quorum. While it has one, asking allocates nothing.
type quorumWatch struct {
	mu    sync.Mutex
	guard context.Context // ends with the quorum; nil before the first call
}

func (w *quorumWatch) isLost(sub *copycat.Subscription) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.guard == nil || w.guard.Err() != nil {
		// It needs no stop: the subscription forgets a guard that has ended, and only holds on to the present one.
		w.guard, _ = sub.QuorumContext(copycat.RequireQuorum(context.Background()))
	}
	return w.guard.Err() != nil
}
