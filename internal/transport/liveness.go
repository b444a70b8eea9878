package transport

import (
	"sync"
	"time"
)

// liveness decides when a connection is probed, given up, or closed for want
// of use. It knows no clock: every method is told the time.
type liveness struct {
	interval, stall, idle time.Duration
	// keepAlive is the time between the pings of an unused connection; 0: there are none. It is set before the first call.
	keepAlive time.Duration

	mu       sync.Mutex
	used     time.Time // last use
	pinged   time.Time // last ping
	heard    time.Time // last bytes that came, of whatever
	owed     bool      // that ping has no answer yet
	dirty    bool      // used since that ping
	sequence uint64
	untested bool // it was a spare, and no ping has been answered since

	dirtied time.Time     // when dirty was set
	rtt     time.Duration // of the last ping that was answered
}

func newLiveness(c *Config, now time.Time) *liveness {
	return &liveness{interval: c.PingInterval, stall: c.StallTimeout, idle: c.IdleTimeout, used: now}
}

// use notes that something was sent, and reports whether wait has to be asked
// again: it is the first use since the last ping.
func (l *liveness) use(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := !l.dirty && !l.owed
	l.useLocked(now)
	return first
}

func (l *liveness) useLocked(now time.Time) {
	if !l.dirty {
		l.dirtied = now
	}
	l.used, l.dirty = now, true
}

// hurry makes a ping due at once, unless one is unanswered.
func (l *liveness) hurry(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.owed {
		l.pinged = time.Time{}
		l.useLocked(now)
	}
}

// verdict is what liveness asks for.
type verdict int

const (
	carryOn verdict = iota
	sendPing
	giveUp   // a ping is not answered
	shutIdle // not used for long
)

// check tells what to do now. busy says that an answer is waited for, so that
// the connection counts as used. After sendPing, number is the ping's.
func (l *liveness) check(now time.Time, busy bool) (v verdict, number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if busy {
		l.useLocked(now)
	}
	switch {
	case l.owed:
		if !now.Before(l.giveUpAtLocked()) {
			return giveUp, 0
		}
	case l.dirty:
		if l.sequence == 0 || now.Sub(l.pinged) >= l.interval {
			return l.pingLocked(now)
		}
	case now.Sub(l.used) >= l.idle:
		return shutIdle, 0
	case l.keepAlive > 0 && now.Sub(l.pinged) >= l.keepAlive:
		return l.pingLocked(now)
	}
	return carryOn, 0
}

func (l *liveness) pingLocked(now time.Time) (_ verdict, number uint64) {
	l.sequence++
	l.pinged, l.owed, l.dirty = now, true, false
	return sendPing, l.sequence
}

// giveUpAtLocked is when an unanswered ping ends the patience. The answer may
// stand behind much else, so whatever comes prolongs it.
func (l *liveness) giveUpAtLocked() time.Time { return l.silentSinceLocked().Add(l.stall) }

func (l *liveness) silentSinceLocked() time.Time {
	if l.heard.After(l.pinged) {
		return l.heard
	}
	return l.pinged
}

// silentSince returns since when nothing has arrived, if a ping is unanswered.
func (l *liveness) silentSince() (_ time.Time, owed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.silentSinceLocked(), l.owed
}

// waitsSince reports whether nothing has arrived since before then, although a ping is unanswered, or
// cannot even be written.
func (l *liveness) waitsSince(then time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.heard.Before(then) && (l.owed && l.pinged.Before(then) || l.dirty && l.dirtied.Before(then))
}

// delay returns how long pings take on a connection that has made progress within recent, and else zero.
func (l *liveness) delay(now time.Time, recent time.Duration) (d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.heard) > recent {
		return 0
	}
	if l.owed {
		d = now.Sub(l.pinged)
	}
	return max(d, l.rtt)
}

func (l *liveness) heardSince(then time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.heard.After(then)
}

// wait tells after how long check should be asked again.
func (l *liveness) wait(now time.Time, busy bool) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.used.Add(l.idle)
	again := l.pinged.Add(l.interval)
	switch {
	case l.owed && !again.After(now):
		next = l.giveUpAtLocked()
	case l.owed || l.dirty || busy:
		next = again
	case l.keepAlive > 0 && l.pinged.Add(l.keepAlive).Before(next):
		next = l.pinged.Add(l.keepAlive)
	}
	return max(next.Sub(now), 0)
}

// hear notes that bytes came.
func (l *liveness) hear(now time.Time) {
	l.mu.Lock()
	l.heard = now
	l.mu.Unlock()
}

// skipPong reports whether a pong answers the first ping on a former spare. A spare is often taken during a stall,
// which a handshake would have waited out before the first ping. So that ping measures nothing, and the next one is
// due at once.
func (l *liveness) skipPong(now time.Time, number uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.untested || !l.owed || number != l.sequence {
		return false
	}
	l.owed, l.untested, l.pinged = false, false, time.Time{}
	l.useLocked(now)
	return true
}

// pong notes the answer to a ping. It returns the round-trip time.
func (l *liveness) pong(now time.Time, number uint64) (time.Duration, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.owed || number != l.sequence {
		return 0, false
	}
	l.owed, l.rtt = false, now.Sub(l.pinged)
	return l.rtt, true
}

// receipts lets a sender know that its bytes arrive while its pings do not, since they stand behind more
// than a thin link carries within the stall time-out. It would else give the connection up, and send the
// same on the next one, for ever. A receipt is the answer to a ping that nobody has sent.
//
// It belongs to the reader of an inbound connection.
type receipts struct {
	conn     *conn
	stall    time.Duration
	answered time.Time // last pong
}

// answer answers a ping.
func (r *receipts) answer(now time.Time, number []byte) error {
	r.answered = now
	return r.conn.write(appendFrame(nil, framePong, number), r.stall)
}

// sendIfDue is called before each read, so behind one that has brought something.
func (r *receipts) sendIfDue(now time.Time) error {
	if now.Sub(r.answered) < r.stall/4 {
		return nil
	}
	return r.answer(now, make([]byte, 8)) // pings are counted from 1
}
