package archive

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

const (
	// abandonAfter is how long a call may still take after its context has ended.
	abandonAfter = 500 * time.Millisecond
	// maxAbandoned bounds the calls that hang in the kernel, each of which holds a thread.
	maxAbandoned = 256
)

// interruptible makes the calls of a store return when their context ends. A system call on a mount whose server is
// away cannot be canceled, so each call runs in a goroutine, which is left behind until the kernel returns.
type interruptible struct {
	store     Store
	abandoned atomic.Int32
}

// String names the store.
func (s *interruptible) String() string { return fmt.Sprint(s.store) }

func (s *interruptible) Create(ctx context.Context, name string, data []byte) error {
	data = bytes.Clone(data) // an abandoned call outlives the caller's buffer
	_, err := interruptibly(ctx, s, func() (struct{}, error) { return struct{}{}, s.store.Create(ctx, name, data) })
	return err
}

func (s *interruptible) Read(ctx context.Context, name string) ([]byte, error) {
	return interruptibly(ctx, s, func() ([]byte, error) { return s.store.Read(ctx, name) })
}

func (s *interruptible) List(ctx context.Context, prefix, after string) ([]string, error) {
	return interruptibly(ctx, s, func() ([]string, error) { return s.store.List(ctx, prefix, after) })
}

func (s *interruptible) Delete(ctx context.Context, name string) error {
	_, err := interruptibly(ctx, s, func() (struct{}, error) { return struct{}{}, s.store.Delete(ctx, name) })
	return err
}

func interruptibly[T any](ctx context.Context, s *interruptible, call func() (T, error)) (T, error) {
	var none, result T
	if hung := s.abandoned.Load(); hung >= maxAbandoned {
		return none, fmt.Errorf("%s does not answer: %d earlier requests still hang", s, hung)
	}
	var err error
	// The side that comes second to settled knows that the call was abandoned, or that it has returned.
	var settled atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		result, err = call()
		if settled.Swap(true) {
			s.abandoned.Add(-1)
		}
	}()
	select {
	case <-done:
		return result, err
	case <-ctx.Done():
	}
	select {
	case <-done:
		return result, err
	case <-time.After(abandonAfter):
	}
	if settled.Swap(true) {
		return result, err
	}
	s.abandoned.Add(1)
	return none, fmt.Errorf("%s does not answer: %w", s, ctx.Err())
}
