package transport

import (
	"cmp"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Neither of Linux's congestion controls suits every WAN connection.
//
//   - CUBIC, the default, goes back to a window of about 14 KB after a pause, so an occasional large write takes several
//     round trips. It also shrinks its window at each loss, whether or not the link is full.
//   - BBR does neither. But every ten seconds it holds a busy connection to four packets for 200 ms, which delays
//     steady small writes, and it is slower than CUBIC on a clean link that is full.
//
// So a connection moves to BBR when CUBIC's window makes data wait for one of those two reasons, and moves back when
// its traffic has been even for a while. An algorithm that the operator has chosen stays.

const (
	// sampleBytes is how much is written between two samples of a socket's state: less than the initial window.
	sampleBytes = 12 << 10
	// initialWindow is Linux's, in packets.
	initialWindow = 10

	// lossBytes is how much is written between two looks for losses.
	lossBytes = 128 << 10
	// lossyEvents is how many random losses mark a link as lossy.
	lossyEvents = 3
	// cleanSamples looks without one, which is 32 MiB or more, restart that count.
	cleanSamples = 256
	// lossyStay is how long a lossy connection keeps BBR at least.
	lossyStay = 5 * time.Minute

	// Traffic must be even for minCalm before a connection moves back, which is before BBR's first pause. The time
	// doubles up to maxCalm whenever CUBIC fails again within maxCalm.
	minCalm, maxCalm = 4 * time.Second, 2 * time.Minute
	// Traffic is even if no round trip has more than evenPeak times the mean packets, and the mean exceeds what BBR
	// sends during its pause.
	evenPeak, pausePackets = 3, 4

	// After the host has refused BBR, a connection waits for refusalPause before it asks again, since the operator
	// may load the module at any time. LacksBBR reports a refusal for refusalMemory.
	refusalPause, refusalMemory = time.Minute, 10 * time.Minute
)

// tcpSample is the kernel's view of a connection.
type tcpSample struct {
	rtt, minRTT time.Duration
	packets     uint32 // with data, retransmissions included
	retransmits uint32
	threshold   uint32 // for slow start; it changes once per loss event

	window, inFlight uint32 // in packets
	segment          uint32 // bytes in a packet
	unsent           uint32 // bytes
}

// isQueued reports whether packets wait in a router, which shows that the link is full.
func (s *tcpSample) isQueued() bool { return s.rtt > s.minRTT*3/2 }

// waitsForWindow reports whether the congestion window holds back enough data to cost a round trip.
func (s *tcpSample) waitsForWindow() bool {
	full := s.unsent > 0 && 4*s.inFlight >= 3*s.window
	return full && (s.window <= initialWindow || s.unsent >= min(s.window*s.segment/2, lossBytes))
}

// socket is the TCP connection that a congestion controls.
type socket interface {
	sample() (_ tcpSample, ok bool)
	// useBBR replaces a stock algorithm, and returns its name. It returns "" for another algorithm, and an
	// error if the host refuses BBR.
	useBBR() (replaced string, _ error)
	useAlgorithm(name string)
}

// congestion chooses the congestion control of one connection.
type congestion struct {
	mu        sync.Mutex
	settled   bool // the connection keeps its algorithm
	unsampled int  // bytes

	// While the stock algorithm runs.
	bursts    bursts
	losses    losses
	resumedAt time.Time // when it took over from BBR
	refusedAt time.Time // when the host last refused BBR

	// While BBR runs.
	replaced string // the stock algorithm; empty: it runs itself
	until    time.Time
	calm     time.Duration
	traffic  evenness
}

// wrote notes that n bytes were written to a socket.
func (c *congestion) wrote(to socket, n int, now func() time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.settled:
	case c.replaced != "":
		c.wroteWithBBRLocked(to, n, now())
	default:
		if c.unsampled += n; c.unsampled >= sampleBytes {
			c.sampleLocked(to, now())
		}
	}
}

func (c *congestion) sampleLocked(to socket, now time.Time) {
	written := c.unsampled
	c.unsampled = 0
	s, ok := to.sample()
	if !ok || s.minRTT < distantRTT {
		c.settled = true
		return
	}
	lossy := c.losses.observe(s, written)
	if forgetful := c.bursts.observe(s, now); !lossy && !forgetful {
		return
	}
	if now.Sub(c.refusedAt) < refusalPause {
		return
	}
	replaced, err := to.useBBR()
	if err != nil {
		c.refusedAt = now
		return
	}
	c.replaced, c.settled = replaced, replaced == ""
	if now.Sub(c.resumedAt) > maxCalm {
		c.calm = 0
	}
	c.calm = min(cmp.Or(2*c.calm, minCalm), maxCalm)
	if c.until = now; lossy {
		c.until = now.Add(lossyStay)
	}
	c.traffic = evenness{slot: s.minRTT, segment: max(int(s.segment), 1), began: now, slotBegan: now}
}

func (c *congestion) wroteWithBBRLocked(to socket, n int, now time.Time) {
	if !c.traffic.observe(n, now, c.calm) || now.Before(c.until) {
		return
	}
	to.useAlgorithm(c.replaced)
	c.replaced, c.resumedAt, c.bursts, c.losses = "", now, bursts{}, losses{}
}

// bursts notices that the kernel takes back the window that a burst has grown. Every connection begins with slow start,
// so one burst that waits proves nothing: the host may be set to keep the window.
type bursts struct {
	waitedAt    time.Time // the last sample at which data waited
	window      uint32    // then
	retransmits uint32
}

// observe takes the next sample, and reports whether a new burst waits for a window that is no larger than before.
func (b *bursts) observe(s tcpSample, now time.Time) bool {
	if !s.waitsForWindow() || s.isQueued() {
		return false
	}
	last := *b
	*b = bursts{waitedAt: now, window: s.window, retransmits: s.retransmits}
	newBurst := !last.waitedAt.IsZero() && now.Sub(last.waitedAt) > 2*s.rtt
	shrunkWithoutLoss := s.window <= last.window && s.retransmits == last.retransmits
	return newBurst && (s.window <= initialWindow || shrunkWithoutLoss)
}

// losses notices a link that loses packets without being full, so often that data waits for the window.
type losses struct {
	unseen        int // bytes since the last look
	last          tcpSample
	events, clean int
}

// observe takes a sample after so many more bytes, and reports whether data waits because the link is lossy. The
// backlog of a steady stream builds up only some time after a loss.
func (l *losses) observe(s tcpSample, written int) bool {
	if l.unseen += written; l.unseen < lossBytes {
		return false
	}
	lost := s.retransmits != l.last.retransmits && s.threshold != l.last.threshold
	waitsARoundTrip := s.unsent >= min(s.window*s.segment, lossBytes)
	l.unseen, l.last = 0, s
	if lost && !s.isQueued() {
		l.events, l.clean = l.events+1, 0
	} else if l.clean++; l.clean >= cleanSamples {
		l.events = 0
	}
	return l.events >= lossyEvents && waitsARoundTrip && !s.isQueued()
}

// evenness counts the packets that are written in each round trip of a period.
type evenness struct {
	slot             time.Duration // a round trip
	segment          int
	began, slotBegan time.Time
	all, inSlot      int
	peak             int
}

// observe counts a write. At the end of each period it reports whether the traffic in it was even.
func (e *evenness) observe(n int, now time.Time, period time.Duration) (even bool) {
	if now.Sub(e.slotBegan) >= e.slot {
		e.slotBegan, e.inSlot = now, 0
	}
	packets := (n + e.segment - 1) / e.segment
	e.all, e.inSlot = e.all+packets, e.inSlot+packets
	e.peak = max(e.peak, e.inSlot)
	lasted := now.Sub(e.began)
	if lasted < period {
		return false
	}
	mean := e.all / max(int(lasted/e.slot), 1)
	even = mean > pausePackets && e.peak <= evenPeak*mean
	e.began, e.all, e.peak = now, 0, 0
	return even
}

// sent notes that n bytes were written to a connection, whatever it carries.
func (c *conn) sent(n int) {
	c.traffic.addSent(n)
	if n > 0 && c.t != nil {
		c.congestion.wrote(c, n, time.Now)
	}
}

// outermost returns the connection that has the socket, which is that to the relay if there is one.
func (c *conn) outermost() *conn {
	if through, ok := c.raw.(tunnel); ok {
		return through.conn
	}
	return c
}

func (c *conn) useAlgorithm(name string) { _ = setAlgorithm(c.outermost().raw, name) } // the socket has had it before

// useBBR records a refusal for LacksBBR, and logs the first.
func (c *conn) useBBR() (replaced string, _ error) {
	raw := c.outermost().raw
	if replaced = algorithmOf(raw); replaced != "cubic" && replaced != "reno" {
		return "", nil
	}
	err := setAlgorithm(raw, "bbr")
	c.t.noteBBR(c.remote.node, err != nil)
	if err == nil {
		return replaced, nil
	}
	c.t.lacksBBR.Do(func() {
		c.t.cfg.Logger.Warn("large writes to a distant node wait for TCP's congestion window, and BBR is not available",
			"remote", raw.RemoteAddr(), "error", err,
			"remedy", "run modprobe tcp_bbr and allow bbr in net.ipv4.tcp_allowed_congestion_control, or set net.ipv4.tcp_slow_start_after_idle=0")
	})
	return "", err
}

func (t *Transport) noteBBR(node id.Node, refused bool) {
	switch p := t.findPeer(node); {
	case p == nil:
	case refused:
		p.bbrRefusedAt.Store(new(time.Now()))
	default:
		p.bbrRefusedAt.Store(nil)
	}
}

// LacksBBR reports whether, in the last ten minutes, writes to a node waited for TCP's congestion window and this
// host refused to switch their connection to BBR.
func (t *Transport) LacksBBR(node id.Node) bool {
	p := t.findPeer(node)
	if p == nil {
		return false
	}
	at := p.bbrRefusedAt.Load()
	return at != nil && time.Since(*at) < refusalMemory
}
