package grouplog

import "time"

// minFlight is what a proposer may always have under way, in bytes. Each one that is never
// short of proposals keeps so much in the queues, beyond the horizon.
const minFlight = 1 << 20

// probeInterval is after how long a proposer that is held back sends one small proposal all the same. Behind a
// loss that is a gap, which says so sooner than a time-out. Behind a long queue of others' making it is
// progress, without which all would be sent again.
const probeInterval = minRetryAfter / 2

// flow is a proposer's congestion control: it has under way what was settled within the last
// horizon, and minFlight more. So commits take little longer than the horizon however slow the disks
// and links are, and what they cannot carry waits in the window, where it is in nobody's way. Where commits are
// faster, the bound doubles with each of them; and proposers that compete come to equal shares. The rule is
// that of FAST TCP (Wei, Jin, Low and Hegde, 2006, section III-B), with the horizon for its base round trip.
type flow struct {
	flight  int64     // cost of what was sent in this attempt, and is not settled
	settled float64   // cost of what was settled, fading: at a steady rate, that of one horizon
	at      time.Time // as of when
	sentAt  time.Time // of the last batch
}

// isFull reports whether a proposal of some cost is not to be sent now. One always may. Half of the next
// one has to fit: two large ones are then under way where that gains something, and not on a slow path.
func (f *flow) isFull(next int64, now time.Time, horizon time.Duration) bool {
	over := f.flight + next/2 - minFlight
	return f.flight > 0 && over >= 0 && float64(over) >= f.recent(now, horizon)
}

// mayProbe reports whether one that is full may send a small proposal. Those take minFlight more at most:
// there are paths that carry less than one in a second.
func (f *flow) mayProbe(next int64, now time.Time, horizon time.Duration) bool {
	return now.Sub(f.sentAt) >= probeInterval && float64(f.flight+next-2*minFlight) <= f.recent(now, horizon)
}

// recent is what was settled lately.
func (f *flow) recent(now time.Time, horizon time.Duration) float64 {
	return f.settled * min(max(1-float64(now.Sub(f.at))/float64(horizon), 0), 1)
}

// credit notes that proposals of some cost were settled.
func (f *flow) credit(cost int64, now time.Time, horizon time.Duration) {
	f.settled, f.at = f.recent(now, horizon)+float64(cost), now
}
