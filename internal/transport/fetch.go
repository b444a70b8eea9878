package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Fetch asks a node for a stream of bytes, on a connection of its own. The
// request may be used again when Fetch returns. The reader gives io.EOF after
// the last byte of a stream that its handler ended well, the handler's error after
// what a failed one had written, and an error that is ErrCut when the
// connection breaks: a short stream never looks whole. It ends with ctx, too.
// One goroutine may read while another closes; the reader must be closed.
func (t *Transport) Fetch(ctx context.Context, to id.Node, request []byte) (io.ReadCloser, error) {
	r, err := t.fetch(ctx, to, request)
	if err != nil {
		return nil, fmt.Errorf("fetch from node %s: %w", to, err)
	}
	return r, nil
}

func (t *Transport) fetch(ctx context.Context, to id.Node, request []byte) (io.ReadCloser, error) {
	if len(request) > t.cfg.MaxFrame {
		return nil, fmt.Errorf("%w: request of %d bytes", ErrTooLarge, len(request))
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if to == t.cfg.Node {
		return t.fetchSelf(ctx, request)
	}
	p, err := t.locate(to)
	if err != nil {
		return nil, err
	}
	c, err := t.dial(ctx, p, purposeFetch)
	if err != nil {
		return nil, err
	}
	made := time.Now()
	l := p.attach(c)
	if err := c.write(appendFrame(nil, frameFetch, request), t.cfg.StallTimeout); err != nil {
		p.detach(l)
		p.ended(&p.dialBackoff, made, err)
		return nil, fmt.Errorf("%w: %w", ErrPeerDown, err)
	}
	c.readTimeout = t.cfg.FetchTimeout
	r := &fetchReader{ctx: ctx, peer: p, link: l, made: made}
	r.stop = context.AfterFunc(ctx, func() { closeQuietly(c.raw) })
	return r, nil
}

// fetchReader is the reading end of a stream.
type fetchReader struct {
	ctx  context.Context
	peer *peer
	link *link
	made time.Time // when the connection was
	stop func() bool
	once sync.Once

	// Owned by the goroutine that reads.
	rest []byte // of the frame read last
	read uint64
	err  error
}

func (r *fetchReader) Read(b []byte) (int, error) {
	for len(r.rest) == 0 && r.err == nil {
		r.err = r.advance()
		if r.err != nil {
			_ = r.Close() // nothing more will come, so the connection is freed at once
		}
	}
	if len(r.rest) == 0 {
		return 0, r.err
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// advance reads a frame. The error is the stream's last word.
func (r *fetchReader) advance() error {
	r.link.c.reading.Store(new(time.Now()))
	f, err := r.link.c.next()
	r.link.c.reading.Store(nil)
	if err != nil {
		return r.cut(err)
	}
	switch f.kind {
	case frameData:
		r.rest = f.body
		r.read += uint64(len(f.body))
		return nil
	case frameEnd:
		total, err := parseOutcome(f.body)
		if _, ok := err.(*remoteError); ok {
			return fmt.Errorf("fetch from node %s: %w", r.peer.node, err)
		}
		d := decoder{rest: total}
		if err == nil && (d.uint64() != r.read || d.failed) {
			err = fmt.Errorf("%w: end of a stream after %d bytes", ErrMalformed, r.read)
		}
		if err != nil {
			return r.cut(err)
		}
		return io.EOF
	}
	return r.cut(fmt.Errorf("%w: frame of type %d in a stream", ErrMalformed, f.kind))
}

// cut makes the error of a stream that ended too early.
func (r *fetchReader) cut(err error) error {
	if r.peer.t.ctx.Err() != nil {
		err = ErrClosed
	} else if r.ctx.Err() != nil {
		err = context.Cause(r.ctx)
	} else if !errors.Is(err, net.ErrClosed) { // by Close, on another goroutine
		r.peer.ended(&r.peer.dialBackoff, r.made, err)
	}
	return fmt.Errorf("%w after %d bytes: fetch from node %s: %w", ErrCut, r.read, r.peer.node, err)
}

// Close ends the stream; the handler on the other side finds out.
func (r *fetchReader) Close() error {
	r.once.Do(func() {
		r.stop()
		r.peer.detach(r.link)
	})
	return nil
}

// fetchConns is how many connections for fetches may stand for each of the
// streams of Config.MaxFetches: most of these wait for their request, or are
// about to be told that the node is busy. They have no other bound.
const fetchConns = 8

// serveBlank waits for the first frame of a connection that was dialed for a fetch. It serves the fetch, or returns
// the purpose that the dialer has assigned instead.
func (p *peer) serveBlank(c *conn) (assigned purpose, _ error) {
	t := p.t
	if !t.fetchConns.acquire(p.node, 1) {
		return 0, fmt.Errorf("%w: too many connections for fetches", ErrBusy)
	}
	defer t.fetchConns.release(p.node, 1)
	c.readTimeout = t.cfg.HandshakeTimeout + t.cfg.StallTimeout
	f, err := c.next()
	switch {
	case err != nil:
		return 0, err
	case f.kind == frameAssign:
		return parseAssign(f.body)
	case f.kind != frameFetch:
		return 0, fmt.Errorf("%w: frame of type %d where a fetch is due", ErrMalformed, f.kind)
	}
	return 0, p.serveFetch(c, f.body)
}

// serveFetch answers the one request of a connection.
func (p *peer) serveFetch(c *conn, request []byte) error {
	t := p.t
	w := &streamWriter{conn: c, piece: min(t.cfg.PieceBytes, streamFrame), stall: t.cfg.FetchTimeout}
	if w.answerProbe(request) {
		return w.err
	}
	w.compress = t.cfg.Compress != nil && t.cfg.Compress(p.node)
	if !t.fetchQuota.acquire(p.node, 1) {
		return w.end(&remoteError{code: codeBusy, text: "too many streams at work"})
	}
	defer t.fetchQuota.release(p.node, 1)
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	var reader sync.WaitGroup
	// From here on silence is what is expected of the reader.
	c.readTimeout = 0
	if err := c.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	reader.Go(func() { // until the connection is closed, below
		defer cancel()
		_, _ = c.frames.next() // whatever comes, the other side is through with us
	})
	failure := t.cfg.Handler.HandleStream(ctx, p.node, request, w)
	if w.err == nil {
		var e *remoteError
		if failure != nil {
			e = &remoteError{text: failure.Error()}
		}
		w.err = w.end(e)
	}
	closeQuietly(c.raw)
	reader.Wait()
	return w.err
}

// streamWriter is what a stream's handler writes to.
type streamWriter struct {
	conn     *conn
	piece    int
	stall    time.Duration
	compress bool
	scratch  []byte
	buf      []byte
	sent     uint64
	err      error
}

const (
	// streamFrame bounds a stream's frames. A reader sees nothing of one until it is whole, and
	// has to see that a slow stream moves.
	streamFrame = 32 << 10
	// streamWrite is how much of a stream goes out in one system call. All of it has to within
	// Config.FetchTimeout, so that more would cut streams which are slow, and move.
	streamWrite = 3 * streamFrame
)

// Write sends b in frames of at most piece bytes, several at a time.
func (w *streamWriter) Write(b []byte) (int, error) {
	written := 0
	for written < len(b) && w.err == nil {
		part := b[written:min(len(b), written+streamWrite)]
		w.buf = w.buf[:0]
		for body := range slices.Chunk(part, w.piece) {
			start := len(w.buf)
			w.buf = append(openFrame(w.buf), body...)
			var flags byte
			if w.compress {
				w.buf, flags = compressFrame(w.buf, start, &w.scratch)
			}
			sealFrame(w.buf, start, frameData, flags)
		}
		if w.err = w.conn.write(w.buf, w.stall); w.err == nil {
			written += len(part)
			w.sent += uint64(len(part))
		}
	}
	return written, w.err
}

// end writes the last word: the number of bytes, or what failed.
func (w *streamWriter) end(failure *remoteError) error {
	var body []byte
	if failure != nil {
		body = appendFailure(nil, failure)
	} else {
		body = binary.LittleEndian.AppendUint64([]byte{outcomeFine}, w.sent)
	}
	return w.conn.write(appendFrame(nil, frameEnd, body), w.stall)
}

// fetchSelf runs the handler against a pipe.
func (t *Transport) fetchSelf(ctx context.Context, request []byte) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	node := t.cfg.Node
	request = append([]byte(nil), request...) // the handler's own
	ok := t.spawn(func() {
		defer cancel()
		defer context.AfterFunc(t.ctx, func() {
			cancel()
			_ = w.CloseWithError(fmt.Errorf("%w: fetch from node %s: %w", ErrCut, node, ErrClosed))
		})()
		defer context.AfterFunc(ctx, func() {
			_ = w.CloseWithError(fmt.Errorf("%w: fetch from node %s: %w", ErrCut, node, context.Cause(ctx)))
		})()
		err := t.cfg.Handler.HandleStream(ctx, node, request, w)
		if err != nil {
			err = fmt.Errorf("fetch from node %s: %w", node, &remoteError{text: err.Error()})
		}
		_ = w.CloseWithError(err) // nil is io.EOF; it never fails
	})
	if !ok {
		cancel()
		return nil, ErrClosed
	}
	return &localReader{PipeReader: r, cancel: cancel}, nil
}

// localReader is the reading end of a stream from this node itself.
type localReader struct {
	*io.PipeReader
	cancel context.CancelFunc
}

// Close ends the stream and the handler's context.
func (s *localReader) Close() error {
	s.cancel()
	return s.PipeReader.Close()
}
