package memnet

import (
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// pipe is one direction of an in-memory connection: what one end wrote and
// the other has not read yet. All waiting is on channels and timers, so that a
// synctest bubble can tell that nobody has anything to do.
type pipe struct {
	from, to string        // hosts
	sent     *atomic.Int64 // bytes on that link

	mu        sync.Mutex
	changed   chan struct{} // closed and replaced when anything below changes
	chunks    []chunk
	size      int // bytes in chunks
	latency   time.Duration
	held      bool // the link is cut: what was written waits
	forgotten bool // by a router, so it stays held
	quality   Quality
	dice      *dice
	small     bool // see vnet.SmallSegment
	lastAt    time.Time
	ended     bool // the writer has closed
	endAt     time.Time
	deaf      bool // the reader has closed
	reset     bool
	readBy    time.Time
	writeBy   time.Time
	capacity  int

	packets, retransmits uint32
}

// chunk becomes readable at a time.
type chunk struct {
	at   time.Time
	data []byte
	lost bool // see Quality.MaxPayload
}

func newPipe(from, to string, capacity int) *pipe {
	return &pipe{from: from, to: to, capacity: capacity, changed: make(chan struct{})}
}

// update changes the pipe and wakes all who wait.
func (p *pipe) update(change func()) {
	p.mu.Lock()
	change()
	p.wakeLocked()
	p.mu.Unlock()
}

func (p *pipe) wakeLocked() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// arrival is when something sent now is there. Order is kept when the latency
// falls.
func (p *pipe) arrivalLocked(now time.Time) time.Time {
	at := now.Add(p.latency)
	if at.Before(p.lastAt) {
		at = p.lastAt
	}
	p.lastAt = at
	return at
}

func (p *pipe) read(b []byte) (int, error) {
	for {
		p.mu.Lock()
		now := time.Now()
		until := p.readBy
		switch {
		case p.deaf:
			p.mu.Unlock()
			return 0, net.ErrClosed
		case p.reset:
			p.mu.Unlock()
			return 0, syscall.ECONNRESET
		case !p.readBy.IsZero() && !now.Before(p.readBy):
			p.mu.Unlock()
			return 0, os.ErrDeadlineExceeded
		case p.held, p.blockedLocked():
		case len(p.chunks) > 0:
			if at := p.chunks[0].at; at.After(now) {
				until = sooner(until, at)
				break
			}
			n := p.fetchLocked(b, now)
			p.wakeLocked()
			p.mu.Unlock()
			return n, nil
		case p.ended:
			if !p.endAt.After(now) {
				p.mu.Unlock()
				return 0, io.EOF
			}
			until = sooner(until, p.endAt)
		}
		p.waitAndUnlock(now, until)
	}
}

// fetchLocked copies what is there into b.
func (p *pipe) fetchLocked(b []byte, now time.Time) int {
	n := 0
	for n < len(b) && len(p.chunks) > 0 && !p.chunks[0].at.After(now) && !p.blockedLocked() {
		c := &p.chunks[0]
		k := copy(b[n:], c.data)
		n += k
		if c.data = c.data[k:]; len(c.data) == 0 {
			p.chunks[0] = chunk{}
			p.chunks = p.chunks[1:]
		}
	}
	p.size -= n
	return n
}

// write waits for room, or, without wait, writes what there is room for.
func (p *pipe) write(b []byte, wait bool) (int, error) {
	n := 0
	for {
		p.mu.Lock()
		now := time.Now()
		switch {
		case p.ended:
			p.mu.Unlock()
			return n, net.ErrClosed
		case p.reset, p.deaf && !p.held:
			p.mu.Unlock()
			return n, syscall.ECONNRESET
		case !p.writeBy.IsZero() && !now.Before(p.writeBy):
			p.mu.Unlock()
			return n, os.ErrDeadlineExceeded
		case p.size < p.capacity:
			k := min(len(b), p.capacity-p.size)
			if k > 0 {
				p.queueLocked(now, b[:k])
				p.size += k
				p.wakeLocked()
			}
			p.mu.Unlock()
			n += k
			if b = b[k:]; len(b) == 0 {
				return n, nil
			}
			continue
		case !wait:
			p.mu.Unlock()
			return n, nil
		}
		p.waitAndUnlock(now, p.writeBy)
	}
}

// waitAndUnlock waits for a change, at most until the given time; zero means forever.
func (p *pipe) waitAndUnlock(now, until time.Time) {
	changed := p.changed
	p.mu.Unlock()
	if until.IsZero() {
		<-changed
		return
	}
	timer := time.NewTimer(until.Sub(now))
	select {
	case <-changed:
	case <-timer.C:
	}
	timer.Stop()
}

// sooner returns the earlier of two times, of which zero is the latest.
func sooner(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// conn is one end of an in-memory connection.
type conn struct {
	network       *Network
	local, remote net.Addr
	in, out       *pipe
}

func (c *conn) Read(b []byte) (int, error)  { return c.in.read(b) }
func (c *conn) Write(b []byte) (int, error) { return c.write(b, true) }

// TryWrite writes what there is space for, without waiting.
func (c *conn) TryWrite(b []byte) (int, error) { return c.write(b, false) }

func (c *conn) write(b []byte, wait bool) (int, error) {
	n, err := c.out.write(b, wait)
	c.network.sent.Add(int64(n))
	c.out.sent.Add(int64(n))
	return n, err
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// Close lets the other end read what was written, and then io.EOF.
func (c *conn) Close() error {
	c.in.update(func() { c.in.deaf = true })
	c.out.update(func() {
		if !c.out.ended {
			c.out.ended, c.out.endAt = true, c.out.arrivalLocked(time.Now())
		}
	})
	c.network.forget(c)
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // neither fails
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.readBy = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.update(func() { c.out.writeBy = t })
	return nil
}

// addressOf returns a *net.TCPAddr if the host is an IP address.
func addressOf(host, port string) net.Addr {
	address := net.JoinHostPort(host, port)
	if parsed, err := netip.ParseAddrPort(address); err == nil {
		return net.TCPAddrFromAddrPort(parsed)
	}
	return namedAddr(address)
}

// namedAddr is host:port.
type namedAddr string

func (namedAddr) Network() string  { return "mem" }
func (a namedAddr) String() string { return string(a) }
