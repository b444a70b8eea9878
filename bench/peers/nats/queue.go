package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/copycat-replication/copycat/bench/internal/calls"
)

const (
	queueName   = "queue"
	pullTimeout = 5 * time.Second
)

// workQueue is a stream with work queue retention and one durable pull consumer.
type workQueue struct {
	*cluster
	takers []*takers // by node
}

// takers batches the takes of one node: one pull request asks for as many messages as callers wait. A
// deeper prefetch would hold messages for which other nodes' callers wait.
type takers struct {
	consumer jetstream.Consumer
	waiting  chan chan<- taken // one for each caller
}

type taken struct {
	message jetstream.Msg
	err     error
}

func (s *store) NewQueue(ctx context.Context) (calls.WorkQueue, error) {
	stream := jetstream.StreamConfig{
		Name: queueName, Subjects: []string{queueName}, Retention: jetstream.WorkQueuePolicy,
		Storage: jetstream.FileStorage, Replicas: min(replicas, s.nodes),
	}
	workers := jetstream.ConsumerConfig{Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: -1}
	q := &workQueue{cluster: s.cluster}
	for n := range s.nodes {
		t := &takers{waiting: make(chan chan<- taken, s.load.Plan().Outstanding)}
		err := patiently(ctx, func(ctx context.Context) (err error) {
			if _, err = s.streams[n].CreateStream(ctx, stream); err == nil {
				t.consumer, err = s.streams[n].CreateConsumer(ctx, queueName, workers)
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("work queue on node %d: %w", n, err)
		}
		q.takers = append(q.takers, t)
		s.pulling.Go(func() { t.pull(s.done) })
	}
	return q, nil
}

func (q *workQueue) Put(ctx context.Context, node int, value []byte) error {
	_, err := q.streams[node].Publish(ctx, queueName, value)
	return err
}

func (q *workQueue) TakeAndAck(ctx context.Context, node int) ([]byte, error) {
	reply := make(chan taken, 1)
	q.takers[node].waiting <- reply
	select {
	case t := <-reply:
		if t.err != nil {
			return nil, t.err
		}
		return t.message.Data(), t.message.DoubleAck(ctx)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// pull serves the waiting callers until done closes.
func (t *takers) pull(done <-chan struct{}) {
	for {
		var replies []chan<- taken
		select {
		case reply := <-t.waiting:
			replies = append(replies, reply)
		case <-done:
			return
		}
		for len(t.waiting) > 0 {
			replies = append(replies, <-t.waiting)
		}
		batch, err := t.consumer.Fetch(len(replies), jetstream.FetchMaxWait(pullTimeout))
		if err == nil {
			for m := range batch.Messages() {
				replies[0] <- taken{message: m}
				replies = replies[1:]
			}
			err = cmp.Or(batch.Error(), context.DeadlineExceeded)
		}
		for _, reply := range replies {
			reply <- taken{err: err}
		}
	}
}
