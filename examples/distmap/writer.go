package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/examples/distmap/mappb"
)

// ErrNotMade means that a change was not made, and will not be.
var ErrNotMade = errors.New("the change was not made")

var errCatchingUp = fmt.Errorf("%w: it is being filled, which takes a majority of the map's voters", ErrStale)

// writer proposes a Map's changes, and waits for each to come back on the commit channel. It recognizes them by its
// own ID and a request number in each operation. A program that need not wait can send on the propose channel instead.
//
// A change that has come back also proves that the copy has all earlier commits, so the writer knows whether the copy
// may serve reads.
type writer struct {
	id      []byte
	propose chan<- []byte
	log     *slog.Logger

	senders sync.WaitGroup // the calls that may send on propose
	catcher sync.WaitGroup // the goroutine of catchUp
	loaded  chan struct{}  // capacity 1: the copy has loaded a snapshot
	closing chan struct{}  // closed by Close
	ended   chan struct{}  // closed when the subscription has ended

	mu       sync.RWMutex // never held while sending to CopyCat
	request  uint64       // the number of the last change
	waiting  map[uint64]chan<- error
	closed   bool  // no more changes are accepted
	caughtUp bool  // a change of this writer has come back
	stopped  error // why the copy will receive no more commits
}

func startWriter(propose chan<- []byte, log *slog.Logger) *writer {
	w := &writer{
		id: make([]byte, 16), propose: propose, log: log,
		loaded: make(chan struct{}, 1), closing: make(chan struct{}), ended: make(chan struct{}),
		waiting: make(map[uint64]chan<- error),
	}
	_, _ = rand.Read(w.id) // never fails
	w.catcher.Go(w.catchUp)
	return w
}

// write proposes an operation, and waits until the copy has applied it. If ctx ends first, the error is ErrNotMade
// if CopyCat has not taken the operation, and copycat.ErrOutcomeUnknown otherwise.
//
// ctx needs a deadline, because an operation that reaches this node inside a snapshot never comes back.
func (w *writer) write(ctx context.Context, op *mappb.Operation) error {
	done, err := w.register(op)
	if err != nil {
		return err
	}
	defer w.forget(op.Request)
	if err := w.send(ctx, op); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done: // at the last moment
		return err
	default:
		return fmt.Errorf("%w: its commit has not come back: %w", copycat.ErrOutcomeUnknown, ctx.Err())
	}
}

// catchUp proposes an empty change, the barrier, until one comes back or the subscription ends.
func (w *writer) catchUp() {
	for {
		op := &mappb.Operation{Barrier: true}
		done, err := w.register(op)
		if err != nil || w.send(context.Background(), op) != nil {
			return
		}
		select {
		case err := <-done:
			if err == nil {
				return
			}
		case <-w.loaded: // the barrier may have been inside that snapshot
			w.forget(op.Request)
			continue
		}
		select {
		case <-time.After(time.Second): // a replica that has stopped refuses each barrier at once
		case <-w.closing:
		case <-w.ended:
		}
	}
}

// stale returns why the copy must serve no reads, or nil. A copy that is catching up would deny keys that were put long ago.
func (w *writer) stale() error {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.stopped == nil && !w.caughtUp {
		return errCatchingUp
	}
	return w.stopped
}

// register numbers an operation, and returns the channel for its outcome. The caller must then call send.
func (w *writer) register(op *mappb.Operation) (<-chan error, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil, fmt.Errorf("%w: %w", ErrNotMade, copycat.ErrClosed)
	}
	w.senders.Add(1) // under mu, so that Close waits for this sender
	w.request++
	op.Writer, op.Request = w.id, w.request
	done := make(chan error, 1)
	w.waiting[op.Request] = done
	return done, nil
}

func (w *writer) forget(request uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.waiting, request)
}

// send passes an operation to CopyCat. The propose channel blocks while too many changes are pending, and
// permanently once the subscription has ended.
func (w *writer) send(ctx context.Context, op *mappb.Operation) error {
	defer w.senders.Done()
	proposal, err := op.Marshal()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotMade, err)
	}
	select {
	case w.propose <- proposal: // CopyCat owns the bytes now
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: the propose channel is full: %w", ErrNotMade, ctx.Err())
	case <-w.closing:
	case <-w.ended:
	}
	return fmt.Errorf("%w: %w", ErrNotMade, copycat.ErrClosed)
}

// applied is called for every operation that the copy has applied, whichever node proposed it.
func (w *writer) applied(op *mappb.Operation) { w.settle(op, nil) }

func (w *writer) snapshotLoaded() {
	select {
	case w.loaded <- struct{}{}:
	default:
	}
}

// failed takes an error from the error channel: a failed proposal, or a warning.
func (w *writer) failed(err error) {
	var rejected *copycat.ProposalError
	op := &mappb.Operation{}
	if errors.As(err, &rejected) && op.Unmarshal(rejected.Proposal) == nil {
		if !errors.Is(err, copycat.ErrOutcomeUnknown) {
			err = fmt.Errorf("%w: %w", ErrNotMade, err)
		}
		w.settle(op, err)
		return
	}
	w.log.Warn("subscription", "error", err)
	if errors.Is(err, copycat.ErrStorageFailed) { // the other nodes continue without this one
		w.mu.Lock()
		defer w.mu.Unlock()
		w.stopped = fmt.Errorf("%w: %w", ErrStale, err)
	}
}

// settle passes an operation's outcome to the call that waits for it.
func (w *writer) settle(op *mappb.Operation, outcome error) {
	if !bytes.Equal(op.Writer, w.id) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if outcome == nil {
		w.caughtUp = true
	}
	if done := w.waiting[op.Request]; done != nil {
		delete(w.waiting, op.Request)
		done <- outcome // buffered
	}
}

// end fails the calls that still wait when the subscription has ended.
func (w *writer) end() {
	defer w.catcher.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	if w.stopped == nil {
		w.stopped = fmt.Errorf("%w: the subscription has ended", ErrStale)
	}
	for request, done := range w.waiting {
		delete(w.waiting, request)
		done <- fmt.Errorf("%w: the subscription has ended", copycat.ErrOutcomeUnknown)
	}
	close(w.ended)
}

// Ended returns a channel that is closed when the subscription has ended. That can happen without Close: an operator
// may delete the map, or rebuild it (copycat.ErrRebuilt). To continue, call Subscribe again, as copycat.KeepOpen does.
func (m *Map) Ended() <-chan struct{} { return m.writer.ended }

// Close unsubscribes, and waits until every proposed change has come back or has failed. That needs a majority
// of the map's voters, so Close gives up when ctx ends. The node's Shutdown then ends the subscription.
func (m *Map) Close(ctx context.Context) error {
	w := m.writer
	w.mu.Lock()
	first := !w.closed
	w.closed = true
	w.mu.Unlock()
	if first {
		close(w.closing)
		w.senders.Wait()
		close(w.propose) // unsubscribes
	}
	select {
	case <-w.ended:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("close the map: %w", ctx.Err())
	}
}
