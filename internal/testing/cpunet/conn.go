package cpunet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

// stage is how far the handshake of one end has come. The listener's end starts as established.
type stage uint8

const (
	established stage = iota
	connected         // the first write begins the handshake
	shakingHands
)

// conn is one end of a connection.
type conn struct {
	process *Process
	other   *conn
	wake    chan struct{} // wakes the reader

	mu       sync.Mutex
	stage    stage
	received []byte
	held     []byte // written during the handshake
	awaited  bool   // this end has read, so it does not just send and close
	closed   bool
	ended    bool // the other end's close has arrived
	deadline time.Time
}

func connect(dialer, listener *Process) (near, far *conn) {
	near = &conn{process: dialer, wake: make(chan struct{}, 1), stage: connected}
	far = &conn{process: listener, wake: make(chan struct{}, 1), other: near}
	near.other = far
	return near, far
}

// change runs f under the lock, and wakes the reader.
func (c *conn) change(f func()) {
	c.mu.Lock()
	f()
	c.mu.Unlock()
	wakeup.Send(c.wake)
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		c.mu.Lock()
		n := copy(b, c.received)
		c.received, c.awaited = c.received[n:], true
		closed, ended, deadline := c.closed, c.ended, c.deadline
		c.mu.Unlock()
		switch {
		case closed:
			return 0, net.ErrClosed
		case n > 0 || len(b) == 0:
			return n, nil
		case ended:
			return 0, io.EOF
		case deadline.IsZero():
			<-c.wake
		case !time.Now().Before(deadline):
			return 0, os.ErrDeadlineExceeded
		default:
			select {
			case <-c.wake:
			case <-time.After(time.Until(deadline)):
			}
		}
	}
}

// Write never waits.
func (c *conn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return 0, net.ErrClosed
	}
	if c.stage == connected {
		c.stage = shakingHands
		c.process.network.handshakes.Add(1)
		c.process.spend(handshakeCost/4, func() { c.shake(c.other.process, handshakeCost/2, c.finishHandshake) })
	}
	if c.stage == shakingHands {
		c.held = append(c.held, b...)
	} else {
		c.send(bytes.Clone(b), false)
	}
	return len(b), nil
}

// shake has a process take the next turn of a handshake. A dialer that has given up causes no further work.
func (c *conn) shake(p *Process, cost time.Duration, next func()) {
	c.mu.Lock()
	abandoned := c.closed && c.awaited
	c.mu.Unlock()
	if abandoned {
		c.endHandshake()
	} else {
		p.spend(cost, next)
	}
}

func (c *conn) finishHandshake() { c.shake(c.process, handshakeCost/4, c.endHandshake) }

func (c *conn) endHandshake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed && c.awaited {
		c.held = nil
	}
	c.send(c.held, c.closed)
	c.stage, c.held = established, nil
}

// send delivers data once the receiving process has spent a message's cost.
func (c *conn) send(data []byte, isLast bool) {
	to := c.other
	if _, isCut := c.process.network.cuts.Load([2]*Process{c.process, to.process}); isCut {
		return
	}
	to.process.spend(messageCost, func() {
		to.change(func() { to.received, to.ended = append(to.received, data...), isLast })
	})
}

func (c *conn) Close() error {
	c.change(func() {
		if !c.closed && c.stage != shakingHands {
			c.send(nil, true)
		}
		c.closed = true
	})
	return nil
}

func (c *conn) LocalAddr() net.Addr              { return c.process.address }
func (c *conn) RemoteAddr() net.Addr             { return c.other.process.address }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }

func (c *conn) SetReadDeadline(t time.Time) error {
	c.change(func() { c.deadline = t })
	return nil
}
