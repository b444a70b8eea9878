//go:build system

package workloads

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/queue"
)

const (
	maxAttempts = 3
	putDelay    = time.Second
)

// A job's value, modulo jobKinds, says how it behaves.
const (
	goodJob    = iota
	delayedJob // put with putDelay
	failingJob // always nacked
	hangingJob // left to time out in its first attempt
	jobKinds
)

type jobOp struct {
	Do    string
	Value int
	IDs   []uint64
}

type jobAnswer struct {
	delivery
	Acked  bool
	Unsure bool // the outcome of the ack is unknown
	Status queue.Status
	Dead   []queue.DeadLetter[int]
}

var jobsWorkload = workload[*queue.Queue[int], jobOp, jobAnswer]{
	name: "jobs",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*queue.Queue[int], error) {
		return queue.Open[int](ctx, cc, name, queue.WithTTL(sessionTTL), queue.WithDeliveryTimeout(time.Second),
			queue.WithRetry(queue.Retry{MaxAttempts: maxAttempts, BackoffAfter: 2}))
	},
	do: func(ctx context.Context, q *queue.Queue[int], op jobOp) (a jobAnswer, err error) {
		switch op.Do {
		case "put":
			_, err = q.Put(ctx, op.Value)
		case "put later":
			_, err = q.PutAfter(ctx, op.Value, putDelay)
		case "work":
			return work(ctx, q)
		case "requeue":
			err = q.Requeue(ctx, op.IDs...)
		case "status":
			a.Status, err = q.Status(ctx)
			for letter, listErr := range q.DeadLetters(ctx) {
				a.Dead, err = append(a.Dead, letter), errors.Join(err, listErr)
			}
		}
		return a, err
	},
}

// work makes one attempt at the next job, if there is one.
func work(ctx context.Context, q *queue.Queue[int]) (a jobAnswer, err error) {
	job, err := q.TryTake(ctx)
	if errors.Is(err, queue.ErrEmpty) {
		return a, nil
	} else if err != nil {
		return a, err
	}
	a.delivery = delivery{job.Value, job.Attempt}
	switch kind := job.Value % jobKinds; {
	case kind == failingJob:
		err = job.Nack(ctx)
	case kind != hangingJob || job.Attempt > 1:
		if err = job.Extend(ctx, time.Minute); err == nil || errors.Is(err, structures.ErrOutcomeUnknown) {
			err = job.Ack(ctx)
		}
		a.Acked, a.Unsure = err == nil, errors.Is(err, structures.ErrOutcomeUnknown)
	}
	if errors.Is(err, queue.ErrTimeout) || errors.Is(err, structures.ErrSessionLost) || errors.Is(err, structures.ErrOutcomeUnknown) {
		err = nil
	}
	return a, err
}

// TestQueueRetriesUnderFaults checks that every job ends either acknowledged once or as a dead letter, and
// that a requeue is atomic when the leader dies.
func TestQueueRetriesUnderFaults(t *testing.T) {
	c := start(t, jobsWorkload)
	c.run(func(c *client[jobOp, jobAnswer]) bool {
		put := jobOp{Do: "put", Value: c.unique()}
		if put.Value%jobKinds == delayedJob {
			put.Do = "put later"
		}
		_, ok := c.call(put)
		for range maxAttempts {
			c.call(jobOp{Do: "work"})
		}
		return ok
	})
	leader := c.Leader(c.structure)
	last := c.connect(c.Others(leader)[0])
	var end jobAnswer
	c.Wait(operationTimeout, "the end of all jobs", func() (bool, string) {
		for last.must(jobOp{Do: "work"}).Attempt > 0 {
		}
		end = last.must(jobOp{Do: "status"})
		return end.Status.Ready+end.Status.InFlight == 0, "some are left"
	})
	checkJobs(t, c.history, end.Dead)

	requeue := jobOp{Do: "requeue"}
	for _, letter := range end.Dead {
		requeue.IDs = append(requeue.IDs, letter.ID)
	}
	var running sync.WaitGroup
	running.Go(func() { last.call(requeue) })
	leader.Kill()
	running.Wait()
	if s := last.must(jobOp{Do: "status"}).Status; s.Dead != 0 || s.Ready != len(end.Dead) || s.Ready == 0 {
		t.Errorf("after requeueing %d dead letters: %+v", len(end.Dead), s)
	}
}

func checkJobs(t *testing.T, history []operation[jobOp, jobAnswer], dead []queue.DeadLetter[int]) {
	ends, seen, unsure := make(map[int]int), make(map[delivery]bool), make(map[int]bool)
	earliest, unanswered := make(map[int]time.Duration), 0
	for _, letter := range dead {
		if ends[letter.Value]++; letter.Attempts != maxAttempts {
			t.Errorf("dead letter %+v", letter)
		}
	}
	for _, op := range history {
		if op.Input.Do == "put later" {
			earliest[op.Input.Value] = op.Call + putDelay*9/10 // log time is not this clock
		}
	}
	for _, op := range history {
		a := op.Answer
		if op.Input.Do == "work" && op.Outcome == unknown {
			unanswered++
		}
		if a.Attempt == 0 {
			continue
		}
		if seen[a.delivery] || a.Attempt > maxAttempts || op.Return < earliest[a.Value] {
			t.Errorf("a repeated, surplus or early delivery: %+v", op)
		}
		seen[a.delivery], unsure[a.Value] = true, unsure[a.Value] || a.Unsure
		if a.Acked {
			ends[a.Value]++
		}
	}
	for _, op := range history {
		switch v := op.Input.Value; {
		case v == 0 || ends[v] == 1 || ends[v] == 0 && (op.Outcome == unknown || unsure[v]):
		case ends[v] == 0 && v%jobKinds != failingJob && unanswered > 0: // acknowledged by a process that was killed
			unanswered--
		default:
			t.Errorf("job %d ended %d times", v, ends[v])
		}
	}
}

// TestQueueServesDistantConsumers has one idle consumer on each node, one of them far from the others.
func TestQueueServesDistantConsumers(t *testing.T) {
	const items = 24
	c := start(t, queueWorkload)
	leader := c.Leader(c.structure)
	far := c.Others(leader)[0]
	for _, n := range c.Others(far) {
		c.Net.Set(netproxy.Node(n.Number), netproxy.Node(far.Number), netproxy.Link{Delay: 30 * time.Millisecond})
		c.Net.Set(netproxy.Node(far.Number), netproxy.Node(n.Number), netproxy.Link{Delay: 30 * time.Millisecond})
	}
	served := make(chan uint16, items+len(c.Nodes))
	var running sync.WaitGroup
	defer running.Wait()
	for _, n := range c.Nodes {
		consumer := c.connect(n)
		defer n.Kill() // ends the consumer
		running.Go(func() {
			for !consumer.gone {
				consumer.call(queueOp{Do: "wait"})
				if a, ok := consumer.call(queueOp{Do: "ack"}); ok && !a.Refused {
					served <- n.Number
				}
			}
		})
	}
	producer, shares := c.connect(leader), make(map[uint16]int)
	farReader := c.connect(far)
	for range items {
		// The far consumer needs a trip to get in line again. On a fast machine, the others would take many items meanwhile.
		farReader.must(queueOp{Do: "length"})
		producer.must(queueOp{"put", delivery{Value: producer.unique()}})
		shares[<-served]++
	}
	t.Logf("items by node: %v; %d is far", shares, far.Number)
	for _, n := range c.Nodes {
		if shares[n.Number] < items/6 {
			t.Errorf("node %d got %d of %d items", n.Number, shares[n.Number], items)
		}
	}
}
