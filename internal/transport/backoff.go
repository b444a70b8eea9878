package transport

import (
	"fmt"
	"time"
)

// backoff keeps a peer that cannot be reached, or that breaks the connections
// which it has let in, from being dialed all the time. It is not safe for
// concurrent use, and knows neither clock nor chance.
type backoff struct {
	min, max       time.Duration
	failures       int // in a row, without a connection that lasted between them
	failedAt       time.Time
	notBefore      time.Time
	afterHandshake bool  // what failed last was a connection that stood, not a dial
	err            error // of allow, made once: it may be asked for every message
}

// rowWaits is for how many of the longest waits a failure counts as the one before the next. To wait
// for the end of a connection that has lasted is not enough: one may stand for months.
const rowWaits = 30

// failed notes a failed attempt. fraction, random and in [0, 1), spreads the next
// ones: it decides on half of the wait.
func (b *backoff) failed(now time.Time, err error, fraction float64) {
	if now.Sub(b.failedAt) > rowWaits*b.max {
		b.failures = 0
	}
	b.failedAt = now
	wait := b.max
	if b.failures < 32 && b.min<<b.failures > 0 {
		wait = min(wait, b.min<<b.failures)
	}
	b.failures++
	b.afterHandshake = false
	b.err = fmt.Errorf("%w, at the last attempt: %w", ErrPeerDown, err)
	b.notBefore = now.Add(wait/2 + time.Duration(fraction*float64(wait/2)))
}

// broke notes that a connection broke soon after it was made.
func (b *backoff) broke(now time.Time, err error, fraction float64) {
	b.failed(now, err, fraction)
	b.afterHandshake = true
}

// connected notes a handshake that succeeded, whoever dialed: there is nothing
// to wait for any more, unless what went wrong last came after a handshake, too.
// The failures count on until a connection has lasted.
func (b *backoff) connected() {
	if !b.afterHandshake {
		b.notBefore, b.err = time.Time{}, nil
	}
}

// reset notes a connection that lasted, or another process of the peer.
func (b *backoff) reset() {
	b.failures, b.notBefore, b.afterHandshake, b.err = 0, time.Time{}, false, nil
}

// allow returns nil if an attempt is due, else ErrPeerDown with the last error.
func (b *backoff) allow(now time.Time) error {
	if b.err == nil || !now.Before(b.notBefore) {
		return nil
	}
	return b.err
}
