package raftgroup

import "time"

// maxRetryDoublings bounds the wait of a retry at eight times the first.
const maxRetryDoublings = 3

// retry says when a record is proposed again of which nothing was heard. The wait doubles: where thousands of
// sessions open at once, records are more often slow than lost, and copies would make them slower. Zero: at once.
type retry struct {
	at    time.Time
	tries uint8
}

// isDue reports whether the wait is over, which is first at first.
func (r *retry) isDue(now time.Time, first time.Duration) bool {
	return r.tries == 0 || now.Sub(r.at) >= first<<(r.tries-1)
}

// tried notes that the record was proposed.
func (r *retry) tried(now time.Time) { r.at, r.tries = now, min(r.tries+1, maxRetryDoublings+1) }

// dropped notes that it has not left this node, so that there is nothing to be patient with.
func (r *retry) dropped() { r.tries = min(r.tries, 1) }

// onRecordDropped hears that the queue to the leader had no room for a record, which may be of any subscription.
func (g *Group) onRecordDropped() {
	for _, sub := range g.subs {
		sub.opening.dropped()
		sub.basing.dropped()
	}
	for i := range g.closing {
		g.closing[i].dropped()
	}
}
