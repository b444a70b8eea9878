package calls

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/bench/internal/load"
)

// QueueStore is a Store that also has work queues.
type QueueStore interface {
	NewQueue(ctx context.Context) (WorkQueue, error)
}

// WorkQueue is one replicated queue that all nodes share. It ends with its store.
type WorkQueue interface {
	Put(ctx context.Context, node int, value []byte) error
	// TakeAndAck waits for any item, and then for the confirmation of its acknowledgement.
	TakeAndAck(ctx context.Context, node int) ([]byte, error)
}

func newQueue(ctx context.Context, store Store) (WorkQueue, error) {
	if s, ok := store.(QueueStore); ok {
		return s.NewQueue(ctx)
	}
	return nil, fmt.Errorf("%w: -call queue", load.ErrUnsupported)
}

func queueCall(q WorkQueue, node, size int) call {
	return func(ctx context.Context, payload []byte) error {
		if err := q.Put(ctx, node, payload); err != nil {
			return err
		}
		value, err := q.TakeAndAck(ctx, node)
		if err == nil && len(value) != size {
			err = fmt.Errorf("take returned %d bytes, want %d", len(value), size)
		}
		return err
	}
}
