package clustertime

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Tolerance is how far two clocks may differ and still agree.
const Tolerance = time.Second

// reading bounds a peer's time of day at a moment of the local monotonic clock. The bounds are one round
// trip apart.
type reading struct {
	node   id.Node
	asked  time.Time // when the probe was sent
	at     time.Time
	lo, hi int64
	held   int64 // the peer's forward steps, which the bounds leave out
}

// nearest returns the time closest to own that the peer's clock may show now. With synchronized clocks
// that is own itself, however slow the network is.
func (r reading) nearest(now time.Time, own int64) int64 {
	elapsed := int64(now.Sub(r.at))
	return min(max(own, r.lo+elapsed), r.hi+elapsed)
}

// unheld returns r with the steps that the peer holds back.
func (r reading) unheld() reading {
	r.lo, r.hi, r.held = r.lo+r.held, r.hi+r.held, 0
	return r
}

// narrowed intersects r with an older reading, unless they contradict each other. A delayed reply then
// costs no precision.
func (r reading) narrowed(old reading) reading {
	elapsed := int64(r.at.Sub(old.at))
	drift := elapsed / 1000
	if lo, hi := max(r.lo, old.lo+elapsed-drift), min(r.hi, old.hi+elapsed+drift); lo <= hi {
		r.lo, r.hi = lo, hi
	}
	return r
}

// middle returns the two middle values of all clocks, which are equal if their number is odd.
func middle(peers []reading, now time.Time, own int64) (lower, upper int64) {
	all := append(make([]int64, 0, 2*maxPeers), own)
	for _, r := range peers {
		all = append(all, r.nearest(now, own))
	}
	slices.Sort(all)
	return all[(len(all)-1)/2], all[len(all)/2]
}

// peersTime returns the latest time that most of the peers' clocks have reached, or own if there is none.
func peersTime(peers []reading, now time.Time, own int64) int64 {
	if len(peers) == 0 {
		return own
	}
	lower, _ := middle(peers[1:], now, peers[0].nearest(now, own))
	return lower
}

// Holdover keeps log time running while it is ahead of cluster time. It runs 1 % slow, so that cluster
// time catches up. The zero value is ready for use.
type Holdover struct {
	base int64
	at   time.Time
}

// Now returns the least current log time, given that the log has reached logged.
func (h *Holdover) Now(now time.Time, logged int64) int64 {
	if !h.at.IsZero() {
		elapsed := int64(now.Sub(h.at))
		if running := h.base + elapsed - elapsed/100; running >= logged {
			return running
		}
	}
	h.base, h.at = logged, now
	return logged
}
