package subscription

import (
	"errors"
	"time"
)

// lastErrors ends an error channel without blocking and without dropping an error. It must be the channel's only sender.
type lastErrors struct {
	out     chan error // has a buffer; nil until it is taken over, and once it is closed
	queue   []error    // not yet in out
	movedAt time.Time  // when pass last found room in out
}

// pass moves errors into the channel while that has room. It reports whether some are left, and one has
// found room within errorGrace. A channel that was full when it was taken over has waited for its reader already.
func (e *lastErrors) pass(now time.Time) (mayBeRead bool) {
	for len(e.queue) > 0 && len(e.out) < cap(e.out) {
		e.out <- e.queue[0]
		e.queue, e.movedAt = e.queue[1:], now
	}
	return len(e.queue) > 0 && now.Sub(e.movedAt) < errorGrace
}

// close leaves the queue in the channel as one error, and closes the channel.
func (e *lastErrors) close() {
	if len(e.queue) > 0 {
		select {
		case oldest := <-e.out: // frees a slot
			e.queue = append([]error{oldest}, e.queue...)
		default:
		}
		e.out <- errors.Join(e.queue...)
	}
	close(e.out)
	*e = lastErrors{}
}
