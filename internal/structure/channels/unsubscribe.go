package channels

import (
	"context"
	"sync"
	"time"
)

// unsubscribeLimit is how long a subscription goes on after the context of Unsubscribe has ended. A loop that still runs
// can settle the pending changes meanwhile. For a loop that has stopped, the subscription would wait forever.
const unsubscribeLimit = 3 * time.Second

// Unsubscribe implements copycat.Channels.Unsubscribe.
func (h *Handle) Unsubscribe(ctx context.Context) error {
	if err := h.leaving.begin(); err != nil {
		return err
	}
	ctx, stop := h.sub.QuorumContext(ctx)
	defer stop()
	h.pump.flush(ctx)
	err := h.sub.Unsubscribe(ctx)
	if err == nil {
		<-h.closed // nothing waits for the program any more
	}
	h.leaving.end(err, h.abandonIfOpen)
	return err
}

// abandonIfOpen ends the subscription without the loop, and reports whether it had not ended by itself.
func (h *Handle) abandonIfOpen() bool {
	select {
	case <-h.sub.Done():
		return false
	default:
		h.Abandon(h.sub)
		return true
	}
}

// unsubscribeCalls abandons a subscription once no call of Unsubscribe has waited for it for unsubscribeLimit.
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

// end takes the result of a call that has begun. abandon must not block.
func (u *unsubscribeCalls) end(err error, abandon func() bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.waiting--; err == nil || u.waiting > 0 {
		return
	}
	last := u.begun
	time.AfterFunc(unsubscribeLimit, func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.begun == last && abandon() {
			u.abandoned = err
		}
	})
}
