package keeper

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/internal/fault/ending"
	"github.com/copycat-replication/copycat/internal/sys/receipt"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// absentReader is how long commits may wait for a consumer that has read nothing since open returned. Such a consumer may
	// go on only after Get, and would then never get its handle.
	absentReader = time.Second
	// slowDecoding is the rate, in bytes per second, at which that consumer may be decoding a snapshot that it has got before.
	slowDecoding = 1 << 20
	// stalledReader is the limit for a consumer that has read since.
	stalledReader = 30 * time.Second
	// A channel does not signal that it was read, so the keeper polls, with pauses that double.
	firstPoll, lastPoll = time.Millisecond, 20 * time.Millisecond
)

// awaitReceived waits until the consumer of a channel subscription has received everything that was committed before
// the subscription began. It also returns when the consumer does not read, and when the subscription or ctx ends.
func awaitReceived(ctx context.Context, sub *raftgroup.Subscription) {
	var goal receipt.State
	first, readAt := receipt.Of(sub), time.Now()
	last := first
	for pause := firstPoll; ending.Of(sub) == nil; pause = min(2*pause, lastPoll) {
		now := receipt.Of(sub)
		if !goal.Current {
			goal = now
		}
		if unread := now.Received < now.Sent || now.SnapshotDue; !unread || now.Received > last.Received {
			readAt = time.Now()
		}
		patience := stalledReader
		if now.Received <= first.Received {
			patience = min(absentReader+time.Duration(now.SnapshotBytes/slowDecoding)*time.Second, stalledReader)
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
