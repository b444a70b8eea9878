package sim

import "time"

// monotonic is what sets a node's monotonic clocks apart from the simulation's time. Its zero value is exact.
type monotonic struct {
	slew      time.Duration // twelfths by which they run fast; set it before the node's first use of them
	slept     time.Duration // in past suspends
	stoppedAt time.Time     // the node's time when the present suspend began; zero: none
}

// bootClock is a node's clock that counts suspend.
type bootClock struct{ n *node }

func (c bootClock) Now() time.Time {
	s := c.n.s
	return s.now.Add(s.now.Sub(s.epoch) * c.n.mono.slew / 12)
}

// Now is the node's clock for durations. Like Go's, it follows slewing and stops during suspend.
func (n *node) Now() time.Time {
	if !n.mono.stoppedAt.IsZero() {
		return n.mono.stoppedAt
	}
	return bootClock{n}.Now().Add(-n.mono.slept)
}

// at runs f when the node's clock has reached a deadline.
func (n *node) at(deadline time.Time, f func()) {
	left := deadline.Sub(n.Now())
	n.s.after(left-left*n.mono.slew/(12+n.mono.slew), func() {
		if deadline.Sub(n.Now()) > time.Microsecond {
			n.at(deadline, f)
			return
		}
		f()
	})
}
