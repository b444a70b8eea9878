package keeper

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/internal/fault/ending"
	"github.com/copycat-replication/copycat/internal/sys/receipt"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// absentReader is how long commits may wait for a consumer that has read nothing. Such a consumer may
	// begin only after Get, and would then never get its handle.
	absentReader = time.Second
	// stalledReader is that limit for a consumer that has begun to read. It may be decoding a large snapshot.
	stalledReader = 30 * time.Second
	// A channel does not signal that it was read, so the keeper polls, with pauses that double.
	firstPoll, lastPoll = time.Millisecond, 20 * time.Millisecond
)

// awaitReceived waits until the consumer of a channel subscription has received everything that was committed before
// the subscription began. It also returns when the consumer does not read, and when the subscription or ctx ends.
func awaitReceived(ctx context.Context, sub *raftgroup.Subscription) {
	var last, goal receipt.State
	readAt := time.Now()
	for pause := firstPoll; ending.Of(sub) == nil; pause = min(2*pause, lastPoll) {
		now := receipt.Of(sub)
		if !goal.Current {
			goal = now
		}
		if unread := now.Received < now.Sent || now.SnapshotDue; !unread || now.Received > last.Received {
			readAt = time.Now()
		}
		patience := stalledReader
		if now.Received == 0 {
			patience = absentReader
		}
		last = now
		// The pause also precedes the return, so that the consumer can apply the last commit.
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		if hasState := goal.Current && now.Received >= goal.Sent; hasState || time.Since(readAt) >= patience {
			return
		}
	}
}
