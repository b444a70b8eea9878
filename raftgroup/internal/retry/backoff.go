// Package retry spaces out the attempts to propose a record.
package retry

import "time"

// maxDoublings bounds the wait of a Backoff at eight times the first.
const maxDoublings = 3

// Backoff says when a record is proposed again of which nothing was heard. The wait doubles: where thousands of
// sessions open at once, records are more often slow than lost, and copies would make them slower. Zero: at once.
type Backoff struct {
	at    time.Time
	tries uint8
}

// IsDue reports whether the wait is over. first is the wait after the first attempt.
func (r *Backoff) IsDue(now time.Time, first time.Duration) bool {
	return r.tries == 0 || now.Sub(r.at) >= first<<(r.tries-1)
}

// Take reports whether the wait is over, and then notes that the record is proposed.
func (r *Backoff) Take(now time.Time, first time.Duration) (due bool) {
	if due = r.IsDue(now, first); due {
		r.Tried(now)
	}
	return due
}

// Tried notes that the record was proposed.
func (r *Backoff) Tried(now time.Time) { r.at, r.tries = now, min(r.tries+1, maxDoublings+1) }

// Dropped notes that it has not left this node, so that there is nothing to be patient with.
func (r *Backoff) Dropped() { r.tries = min(r.tries, 1) }
