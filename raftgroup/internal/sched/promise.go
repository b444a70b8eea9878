package sched

import (
	"context"
	"fmt"
	"sync"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Promise is a result that somebody waits for.
type Promise[T any] struct {
	once sync.Once
	done chan struct{}
	v    T
	err  error
}

// NewPromise returns a promise that is not resolved.
func NewPromise[T any]() *Promise[T] { return &Promise[T]{done: make(chan struct{})} }

// Resolve gives the result; only the first one counts.
func (p *Promise[T]) Resolve(v T, err error) {
	p.once.Do(func() {
		p.v, p.err = v, err
		close(p.done)
	})
}

// Await waits for the result.
func (p *Promise[T]) Await(ctx context.Context, t api.Tasks) (T, error) {
	if err := t.Await(ctx, p.done); err != nil {
		var zero T
		return zero, fmt.Errorf("no answer: %w", err)
	}
	return p.v, p.err
}
