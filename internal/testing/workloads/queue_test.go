//go:build system

package workloads

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/queue"
)

const queueCapacity = 6

type delivery struct{ Value, Attempt int }

type queueOp struct {
	Do string
	delivery
}

type queueAnswer struct {
	delivery
	Refused bool // full, empty, or the session was lost
	Length  int
}

type consumer struct {
	*queue.Queue[int]
	taken *queue.Delivery[int]
}

var queueWorkload = workload[*consumer, queueOp, queueAnswer]{
	name: "queue",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*consumer, error) {
		inPlace := queue.WithRetry(queue.Retry{BackoffAfter: math.MaxInt32}) // as the model has it
		q, err := queue.Open[int](ctx, cc, name, queue.WithTTL(sessionTTL), queue.WithCapacity(queueCapacity), inPlace)
		return &consumer{Queue: q}, err
	},
	do: func(ctx context.Context, c *consumer, q queueOp) (a queueAnswer, err error) {
		switch q.Do {
		case "put":
			_, err = c.TryPut(ctx, q.Value)
		case "take":
			if c.taken, err = c.TryTake(ctx); err == nil {
				a.delivery = delivery{c.taken.Value, c.taken.Attempt}
			}
		case "wait":
			if c.taken, err = c.Take(ctx); err == nil {
				a.delivery = delivery{c.taken.Value, c.taken.Attempt}
			}
		case "ack":
			err = c.taken.Ack(ctx)
		case "nack":
			err = c.taken.Nack(ctx)
		case "length":
			var s queue.Status
			s, err = c.Status(ctx)
			a.Length = s.Ready + s.InFlight
		}
		if errors.Is(err, queue.ErrFull) || errors.Is(err, queue.ErrEmpty) || errors.Is(err, structures.ErrSessionLost) {
			return queueAnswer{Refused: true}, nil
		}
		return a, err
	},
}

func TestQueueIsLinearizable(t *testing.T) {
	c := start(t, queueWorkload)
	c.run(func(c *client[queueOp, queueAnswer]) bool {
		if c.random.IntN(4) > 0 {
			c.call(queueOp{"put", delivery{Value: c.unique()}})
		}
		a, ok := c.call(queueOp{Do: "take"})
		if ok && !a.Refused {
			time.Sleep(pace) // the work, during which most faults strike
			a, ok = c.call(queueOp{[]string{"ack", "ack", "ack", "nack"}[c.random.IntN(4)], a.delivery})
		}
		return ok && !a.Refused
	})
	last := c.connect(c.Nodes[0])
	c.Wait(operationTimeout, "redelivery of all items", func() (bool, string) {
		if a := last.must(queueOp{Do: "take"}); !a.Refused {
			last.call(queueOp{"ack", a.delivery})
		}
		return last.must(queueOp{Do: "length"}).Length == 0, "some are still in flight"
	})

	model, history := queueModel{settled: make(map[delivery]bool)}, c.history
	for _, op := range c.history {
		if (op.Input.Do == "ack" || op.Input.Do == "nack") && op.Outcome == succeeded && !op.Answer.Refused {
			model.settled[op.Input.delivery] = true
		}
		// A take that outlasted its session may have taken an item in it, before it started over.
		if op.Input.Do == "take" && op.Outcome == succeeded && op.Return-op.Call > sessionTTL/4 {
			op.Input.Do = "lost take"
			history = append(history, op)
		}
	}
	checkLinearizable(t, history, queueState{}, model.step)
}

// TestQueueRedelivers fails a consumer in each way while it has an item.
func TestQueueRedelivers(t *testing.T) {
	c := start(t, queueWorkload)
	for _, fault := range faults(c.Rig) {
		leader := c.Leader(c.structure)
		victim := c.Others(leader)[0]
		first, second := c.connect(victim), c.connect(leader)
		first.must(queueOp{"put", delivery{Value: first.unique()}})
		taken := first.must(queueOp{Do: "wait"})
		fault.inject(victim)
		if again := second.must(queueOp{Do: "wait"}); again.Value != taken.Value || again.Attempt <= taken.Attempt {
			t.Fatalf("%s: %+v came back as %+v", fault.name, taken, again)
		}
		fault.heal(victim)
		if late, ok := first.call(queueOp{Do: "ack"}); ok && !late.Refused {
			t.Fatalf("%s: the ack of a lost delivery succeeded", fault.name)
		}
		for second.must(queueOp{Do: "ack"}).Refused {
			second.must(queueOp{Do: "wait"})
		}
		victim.WaitHealthy(operationTimeout)
	}
}

type slot struct {
	delivery
	owned  bool // in flight until its ack or nack
	orphan bool // in flight until its session ends, at a time that no client sees
}

type queueState struct {
	slots  [queueCapacity]slot
	length int
}

// with replaces a slot.
func (s queueState) with(i int, item slot) queueState {
	s.slots[i] = item
	return s
}

// heads returns the slots that a take may get, and whether it may find none.
func (s queueState) heads() (heads []int, mayBeEmpty bool) {
	for i, item := range s.slots[:s.length] {
		if item.owned {
			continue
		}
		if heads = append(heads, i); !item.orphan {
			return heads, false
		}
	}
	return heads, true
}

type queueModel struct {
	settled map[delivery]bool // by an ack or nack that succeeded
}

func (m queueModel) step(s queueState, op operation[queueOp, queueAnswer]) []queueState {
	possible := op.Outcome == unknown
	switch op.Input.Do {
	case "take", "lost take":
		return m.take(s, op)
	case "length":
		possible = op.Answer.Length == s.length
	case "put":
		possible = possible || op.Answer.Refused == (s.length == queueCapacity)
		if s.length < queueCapacity {
			s.slots[s.length] = slot{delivery: op.Input.delivery}
			s.length++
		}
	default:
		i := slices.IndexFunc(s.slots[:], func(item slot) bool { return item.delivery == op.Input.delivery })
		possible = possible || op.Answer.Refused || i >= 0
		switch {
		case i < 0 || op.Answer.Refused:
		case op.Input.Do == "ack":
			s.length = len(slices.Delete(s.slots[:s.length], i, i+1))
		default:
			s.slots[i] = slot{delivery: op.Input.delivery}
		}
	}
	if !possible {
		return nil
	}
	return []queueState{s}
}

func (m queueModel) take(s queueState, op operation[queueOp, queueAnswer]) (next []queueState) {
	lost := op.Outcome == unknown || op.Input.Do == "lost take"
	heads, mayBeEmpty := s.heads()
	if lost || op.Answer.Refused && mayBeEmpty {
		next = append(next, s)
	}
	for _, i := range heads {
		undone := s.slots[i].delivery
		taken := delivery{undone.Value, undone.Attempt + 1}
		if lost {
			next = append(next, s.with(i, slot{taken, false, true}), s.with(i, slot{undone, false, true}))
		} else if op.Answer.delivery == taken {
			next = append(next, s.with(i, slot{taken, m.settled[taken], !m.settled[taken]}))
		}
	}
	return next
}
