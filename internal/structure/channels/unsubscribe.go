package channels

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// stallLimit is how long a loop with unconfirmed changes may make no progress after the context of Unsubscribe has
	// ended. For a loop that has stopped, the subscription would wait forever.
	stallLimit = 3 * time.Second
	// stallCheck is how often its progress is looked at.
	stallCheck = stallLimit / 12
)

// Unsubscribe implements copycat.Channels.Unsubscribe.
func (h *Handle) Unsubscribe(ctx context.Context) error {
	if err := h.leaving.begin(); err != nil {
		return err
	}
	ctx, stop := h.sub.QuorumContext(ctx)
	defer stop()
	err := h.sub.Unsubscribe(ctx)
	if err == nil {
		<-h.closed // nothing waits for the program any more
	}
	h.leaving.end(err, h)
	return err
}

// ExplainEnd adds to the cause of the subscription's end that its loop was abandoned, if it was. cause may be nil.
func (h *Handle) ExplainEnd(cause error) error {
	if cause == nil || !h.leaving.isAbandoned() {
		return cause
	}
	return fmt.Errorf("%w: %w: the loop made no progress for %s after Unsubscribe and was abandoned, so the copy may lack committed changes",
		cause, api.ErrSlowConsumer, stallLimit)
}

// unsubscribeCalls abandons a subscription whose loop stalls while no call of Unsubscribe waits for it.
type unsubscribeCalls struct {
	mu        sync.Mutex
	begun     int
	waiting   int
	abandoned error // of the call after which that happened
}

// begin counts a call, unless the subscription was abandoned.
func (u *unsubscribeCalls) begin() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.abandoned == nil {
		u.begun++
		u.waiting++
	}
	return u.abandoned
}

func (u *unsubscribeCalls) isAbandoned() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.abandoned != nil
}

// end takes the result of a call that has begun. After an error it watches the loop, until the subscription ends or
// the next call begins.
func (u *unsubscribeCalls) end(err error, h *Handle) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.waiting--; err == nil || u.waiting > 0 {
		return
	}
	call, seen, stalledFor := u.begun, h.Progress(), time.Duration(0)
	var watch *time.Timer
	watch = time.AfterFunc(stallCheck, func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.begun != call || h.sub.Err() != nil {
			return
		}
		stalledFor += stallCheck
		// A loop that has confirmed everything is waiting for the group, for example for a quorum.
		// A provider may be waiting for the loop.
		now := h.Progress()
		if awaitsProgram := now.Confirmed < now.Sent || h.providing.Load(); now != seen || !awaitsProgram {
			seen, stalledFor = now, 0
		}
		if stalledFor < stallLimit {
			watch.Reset(stallCheck)
			return
		}
		u.abandoned = err
		h.Abandon(h.sub)
	})
}
