package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

// errIdle says that a connection was closed for want of use. It stays
// inside the package.
var errIdle = errors.New("idle connection closed")

type result struct {
	answer []byte
	err    error
}

// callClient is the caller's end of a connection for calls.
type callClient struct {
	peer *peer
	conn *conn
	live *liveness
	wake chan struct{}

	broken  chan struct{} // closed when reading fails, readErr set
	readErr error

	mu      sync.Mutex
	err     error    // set when the connection has ended
	queue   [][]byte // frames to write
	queued  int      // their bytes
	number  uint64
	pending map[uint64]chan result // each has room for its one result
}

func newCallClient(p *peer, c *conn) *callClient {
	live := newLiveness(&p.t.cfg, time.Now())
	c.live, live.keepAlive = live, p.keepAlive()
	return &callClient{
		peer: p, conn: c, live: live,
		wake: make(chan struct{}, 1), broken: make(chan struct{}), pending: make(map[uint64]chan result),
	}
}

// submit queues a request. The channel brings its result, unless it is
// abandoned.
func (c *callClient) submit(ctx context.Context, method uint16, request []byte) (uint64, <-chan result, error) {
	var head [requestHead]byte
	binary.LittleEndian.PutUint16(head[8:], method)
	if deadline, ok := ctx.Deadline(); ok {
		left := min(max(time.Until(deadline).Milliseconds(), 1), 1<<31)
		binary.LittleEndian.PutUint32(head[10:], uint32(left))
	}
	size := frameHeader + requestHead + len(request)
	answer := make(chan result, 1)
	c.mu.Lock()
	if c.err != nil {
		defer c.mu.Unlock()
		return 0, nil, c.err
	}
	if c.queued+size > c.peer.t.cfg.QueueBytes && c.queued > 0 {
		defer c.mu.Unlock()
		c.peer.t.counters.queueFull.Add(1)
		return 0, nil, fmt.Errorf("%w: %d bytes of calls wait", ErrQueueFull, c.queued)
	}
	c.number++
	number := c.number
	c.queued += size // before the copy, which needs no lock
	c.pending[number] = answer
	c.mu.Unlock()

	binary.LittleEndian.PutUint64(head[:], number)
	f := appendFrame(make([]byte, 0, size), frameRequest, head[:], request)
	c.enqueue(f)
	return number, answer, nil
}

// enqueue hands a frame to the writer. Its size is counted already.
func (c *callClient) enqueue(f []byte) {
	c.mu.Lock()
	c.queue = append(c.queue, f)
	c.mu.Unlock()
	wakeup.Send(c.wake)
}

// abandon forgets a call and tells the other side.
func (c *callClient) abandon(number uint64) {
	c.mu.Lock()
	_, waits := c.pending[number]
	delete(c.pending, number)
	const size = frameHeader + 8
	if !waits || c.err != nil {
		c.mu.Unlock()
		return
	}
	c.queued += size
	c.mu.Unlock()
	c.enqueue(appendFrame(make([]byte, 0, size), frameCancel, binary.LittleEndian.AppendUint64(nil, number)))
}

// serve runs the connection until it is idle or breaks, and then fails what waits.
func (c *callClient) serve() {
	p, made := c.peer, time.Now()
	l := p.attach(c.conn)
	var reader sync.WaitGroup
	reader.Go(c.readResponses) // until the connection is closed, which detach does
	err := c.write()
	p.detach(l)
	reader.Wait()
	if err == errIdle {
		p.ended(&p.dialBackoff, made, nil)
		p.callDialer(c.conn.remote.purpose).forget(c)
		return
	}
	p.ended(&p.dialBackoff, made, err) // before somebody dials again
	p.callDialer(c.conn.remote.purpose).forget(c)
	if c.readErr != nil && !errors.Is(err, c.readErr) && !errors.Is(err, ErrStalled) {
		err = fmt.Errorf("%w (%w)", err, c.readErr)
	}
	err = fmt.Errorf("%w: node %s: %w", ErrPeerDown, p.node, err)
	if p.t.ctx.Err() != nil {
		err = ErrClosed
	}
	c.mu.Lock()
	c.err = err
	pending := c.pending
	c.pending, c.queue, c.queued = nil, nil, 0
	c.mu.Unlock()
	for _, answer := range pending {
		answer <- result{err: err}
	}
	p.reportDown(c.conn.remote.incarnation, err, false)
}

// write is the writer. It returns errIdle when the connection was not used for
// long, after it has made sure that nobody else will.
func (c *callClient) write() error {
	t := c.peer.t
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var buf []byte
	for {
		now := time.Now()
		frames, busy := c.take()
		verdict, number := c.live.check(now, busy)
		buf = buf[:0]
		switch verdict {
		case giveUp:
			return fmt.Errorf("%w: no answer for %s", ErrStalled, t.cfg.StallTimeout)
		case shutIdle:
			if c.peer.hearsHeartbeats() {
				c.live.use(now)
			} else if c.endIfIdle() {
				c.peer.bye(c.conn)
				return errIdle
			}
		case sendPing:
			buf = appendFrame(buf, framePing, binary.LittleEndian.AppendUint64(nil, number))
		}
		if len(buf) == 0 && len(frames) == 0 {
			timer.Reset(c.peer.watch(c.live, now, c.live.wait(now, busy)))
			select {
			case <-c.wake:
			case <-timer.C:
			case <-c.broken:
				return c.readErr
			case <-t.ctx.Done():
				return ErrClosed
			}
			continue
		}
		if len(frames) > 0 {
			c.live.use(now) // the write may block behind a ping that is answered
		}
		if err := c.writeFrames(&buf, frames); err != nil {
			return err
		}
	}
}

// writeFrames writes what is in buf, and the frames: small ones together,
// large ones as they are.
func (c *callClient) writeFrames(buf *[]byte, frames [][]byte) error {
	stall := c.peer.t.cfg.StallTimeout
	written := 0
	for i, f := range frames {
		frames[i] = nil
		written += len(f)
		if len(*buf)+len(f) <= keepBuffer {
			*buf = append(*buf, f...)
			continue
		}
		if err := c.conn.write(*buf, stall); err != nil {
			return err
		}
		*buf = (*buf)[:0]
		if err := c.conn.write(f, stall); err != nil {
			return err
		}
	}
	if err := c.conn.write(*buf, stall); err != nil {
		return err
	}
	c.mu.Lock()
	c.queued -= written
	c.mu.Unlock()
	return nil
}

// take takes the frames to write, and tells whether answers are waited for.
func (c *callClient) take() ([][]byte, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	frames := c.queue
	c.queue = nil
	return frames, len(c.pending) > 0
}

// endIfIdle ends the client unless somebody has begun a call.
func (c *callClient) endIfIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pending) > 0 || c.queued > 0 {
		return false
	}
	c.err = errIdle
	return true
}

// readResponses hands answers to those who wait.
func (c *callClient) readResponses() {
	defer close(c.broken)
	for {
		f, err := c.conn.next()
		if err == nil {
			err = c.handle(f)
		}
		if err != nil {
			c.readErr = err
			return
		}
	}
}

func (c *callClient) handle(f frame) error {
	d := decoder{rest: f.body}
	number := d.uint64()
	switch {
	case d.failed || f.kind != frameResponse && f.kind != framePong:
		return fmt.Errorf("%w: frame of type %d, %d bytes, where responses are due", ErrMalformed, f.kind, len(f.body))
	case f.kind == framePong:
		if rtt, ok := c.live.pong(time.Now(), number); ok {
			c.peer.measured(rtt, c.conn, purposeCalls)
		}
		return nil
	}
	answer, err := parseOutcome(d.rest)
	if errors.Is(err, ErrMalformed) {
		return err
	}
	c.mu.Lock()
	waiting := c.pending[number]
	delete(c.pending, number)
	c.mu.Unlock()
	if waiting != nil { // else its caller has given up
		waiting <- result{answer: answer, err: err}
	}
	return nil
}
