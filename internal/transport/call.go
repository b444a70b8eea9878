package transport

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"

	"github.com/copycat-replication/copycat/id"
)

// A request's body: number of the call (8), method (2), milliseconds until the
// caller gives up or zero (4), request. A response's: number (8), then an
// outcome. A cancel's: number (8).
const (
	requestHead  = 14
	responseHead = 8
)

// An outcome, also the body of a stream's end: 0 and the answer, or 1, code
// (2) and text of the error.
const (
	outcomeFine   byte = 0
	outcomeFailed byte = 1
)

// Codes of an error that travels. Numbers are never used again; 0xFF03 was one.
const (
	codeHandler  uint16 = 0      // the handler's own error
	codeBusy     uint16 = 0xFF01 // ErrBusy: the handler did not run
	codeTooLarge uint16 = 0xFF02 // ErrTooLarge: the answer does not fit a frame
)

// maxErrorText bounds the text of an error that travels.
const maxErrorText = 4 << 10

// remoteError is an error as it travels. Of a handler's error only the text does.
type remoteError struct {
	code uint16
	text string
}

func (e *remoteError) Error() string { return e.text }

func (e *remoteError) Is(target error) bool {
	return e.code == codeBusy && target == ErrBusy || e.code == codeTooLarge && target == ErrTooLarge
}

// appendFailure appends the outcome of an error.
func appendFailure(b []byte, e *remoteError) []byte {
	text := e.text
	if len(text) > maxErrorText {
		text = strings.ToValidUTF8(text[:maxErrorText], "")
	}
	b = append(b, outcomeFailed)
	b = binary.LittleEndian.AppendUint16(b, e.code)
	return append(b, text...)
}

// parseOutcome returns the answer, or the error that travelled, or ErrMalformed.
func parseOutcome(b []byte) ([]byte, error) {
	d := decoder{rest: b}
	switch status := d.byte(); {
	case d.failed:
	case status == outcomeFine:
		return d.rest, nil
	case status == outcomeFailed:
		code := d.uint16()
		if !d.failed && len(d.rest) <= maxErrorText {
			return nil, &remoteError{code: code, text: string(d.rest)}
		}
	}
	return nil, fmt.Errorf("%w: outcome of %d bytes", ErrMalformed, len(b))
}

// Call asks a node and waits for the answer, which then belongs to the caller.
// The request may be used again when Call returns. Of the handler's error the text
// arrives. The handler has not run if the error is ErrNotSent or
// ErrBusy; with any other one, the end of ctx included, it may have. Calls to this
// node itself run the handler directly.
func (t *Transport) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	answer, err := t.call(ctx, to, purposeCalls, method, request)
	if err != nil {
		return nil, fmt.Errorf("call %d to node %s: %w", method, to, err)
	}
	return answer, nil
}

func (t *Transport) call(ctx context.Context, to id.Node, use purpose, method uint16, request []byte) ([]byte, error) {
	if len(request) > t.cfg.MaxFrame {
		return nil, unsentCall(fmt.Errorf("%w: request of %d bytes", ErrTooLarge, len(request)))
	}
	if err := ctx.Err(); err != nil {
		return nil, unsentCall(err)
	}
	if to == t.cfg.Node {
		return t.callSelf(ctx, method, request)
	}
	p, err := t.locate(to)
	if err != nil {
		return nil, unsentCall(err)
	}
	for {
		c, err := p.callDialer(use).connect(ctx, p, use)
		if err != nil {
			return nil, unsentCall(err)
		}
		number, answer, err := c.submit(ctx, method, request)
		if err == errIdle {
			p.callDialer(use).forget(c) // it closed at this very moment
			continue
		}
		if err != nil {
			return nil, unsentCall(err)
		}
		select {
		case r := <-answer:
			return r.answer, r.err
		case <-ctx.Done():
			c.abandon(number)
			return nil, ctx.Err()
		}
	}
}

func unsentCall(cause error) error { return fmt.Errorf("%w: %w", ErrNotSent, cause) }

// callDialer makes the connection for one peer's outgoing calls, and keeps it.
type callDialer struct {
	mu      sync.Mutex
	client  *callClient
	dialing *callAttempt
}

func (p *peer) callDialer(use purpose) *callDialer {
	if use == purposeSecuredCalls {
		return &p.securedCalls
	}
	return &p.calls
}

// callAttempt is an attempt to connect that several callers wait for.
type callAttempt struct {
	done   chan struct{}
	client *callClient
	err    error
}

// connect returns the connection for calls, and makes it if there is none. The
// attempt outlives the caller who began it: others may wait for it as well.
func (d *callDialer) connect(ctx context.Context, p *peer, use purpose) (*callClient, error) {
	d.mu.Lock()
	if d.client != nil {
		defer d.mu.Unlock()
		return d.client, nil
	}
	a := d.dialing
	if a == nil {
		a = &callAttempt{done: make(chan struct{})}
		if !p.t.spawn(func() { d.dial(p, use, a) }) {
			d.mu.Unlock()
			return nil, ErrClosed
		}
		d.dialing = a
	}
	d.mu.Unlock()
	select {
	case <-a.done:
		return a.client, a.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// dial connects, and then stays as the connection's writer until it ends.
func (d *callDialer) dial(p *peer, use purpose, a *callAttempt) {
	conn, err := p.t.dial(p.t.ctx, p, use)
	if err == nil {
		a.client = newCallClient(p, conn)
	}
	a.err = err
	d.mu.Lock()
	d.client, d.dialing = a.client, nil
	d.mu.Unlock()
	close(a.done)
	if a.client != nil {
		a.client.serve()
	}
}

// forget makes the next call connect anew.
func (d *callDialer) forget(client *callClient) {
	d.mu.Lock()
	if d.client == client {
		d.client = nil
	}
	d.mu.Unlock()
}
