package driver

import (
	"context"

	"github.com/copycat-replication/copycat/bench/internal/calls"
	"github.com/copycat-replication/copycat/structures/queue"
)

// workQueue is one queue with default options, open on every node.
type workQueue []*queue.Queue[[]byte]

func (s *store) NewQueue(ctx context.Context) (calls.WorkQueue, error) {
	var handles workQueue
	for _, node := range s.nodes {
		q, err := queue.Open[[]byte](ctx, node, "queue")
		if err != nil {
			return nil, err
		}
		handles = append(handles, q)
	}
	return handles, s.awaitVoters(ctx, false)
}

func (q workQueue) Put(ctx context.Context, node int, value []byte) error {
	_, err := q[node].Put(ctx, value)
	return err
}

func (q workQueue) TakeAndAck(ctx context.Context, node int) ([]byte, error) {
	job, err := q[node].Take(ctx)
	if err != nil {
		return nil, err
	}
	return job.Value, job.Ack(ctx)
}
