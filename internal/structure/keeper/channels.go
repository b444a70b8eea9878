package keeper

import (
	"context"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/structure/channels"
	"github.com/copycat-replication/copycat/internal/sys/pace"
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
	var goal raftgroup.Receipt
	first, readAt := sub.Receipt(), time.Now()
	last := first
	for pause := firstPoll; sub.EndSignal().Load() == nil; pause = min(2*pause, lastPoll) {
		now := sub.Receipt()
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
		if pace.Sleep(ctx, pause) != nil {
			return
		}
		if hasState := goal.Current && now.Received >= goal.Sent; hasState || time.Since(readAt) >= patience {
			return
		}
	}
}

// awaitConfirmed is awaitReceived for a consumer that confirms, so that a barrier tells when it is current. It waits
// for a consumer that is applying something, however long that takes.
func awaitConfirmed(ctx context.Context, sub *raftgroup.Subscription, local *channels.Copy) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher.Go(func() {
		awaitAbsence(ctx, local)
		cancel()
	})
	for sub.ReadBarrier(ctx) != nil && sub.EndSignal().Load() == nil { // under RequireQuorum it fails at once
		if pace.Sleep(ctx, absentReader) != nil {
			return
		}
	}
}

// awaitAbsence returns when commits wait for a consumer that neither reads nor applies, or when ctx ends.
func awaitAbsence(ctx context.Context, local *channels.Copy) {
	first, activeAt := local.Progress(), time.Now()
	for last, patience := first, absentReader; time.Since(activeAt) < patience; {
		if pace.Sleep(ctx, lastPoll) != nil {
			return
		}
		now := local.Progress()
		if ignored := now.Received < now.Sent && now.Confirmed == now.Received; !ignored || now != last {
			activeAt = time.Now()
		}
		if now.Received > first.Received {
			patience = stalledReader
		}
		last = now
	}
}
