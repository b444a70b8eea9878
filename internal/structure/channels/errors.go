package channels

import (
	"time"

	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	errorBuffer = 64
	// errorGrace is how long the last errors wait for a reader that takes none of them.
	errorGrace = time.Second
	// shutdownGrace is how long they delay a shutdown for a reader that is slow.
	shutdownGrace = 5 * time.Second
)

// errorQueue is the only sender on the error channel until finish returns. It drops no error of a proposal.
type errorQueue struct {
	out      chan error
	warnings chan error // capacity 1
	queue    []error    // owned by the goroutine that calls collect, collectRest and finish
}

func newErrorQueue() *errorQueue {
	return &errorQueue{out: make(chan error, errorBuffer), warnings: make(chan error, 1)}
}

// warn never blocks. It drops the warning if an earlier one is still waiting.
func (q *errorQueue) warn(err error) {
	select {
	case q.warnings <- err:
	default:
	}
}

// collect passes errors on until the subscription is done. It holds one error at a time: while the program does
// not read, the subscription keeps and bounds the others.
func (q *errorQueue) collect(sub *raftgroup.Subscription, translate func(error) error) {
	for {
		out, first := q.head()
		select {
		case out <- first:
			q.pop()
		case err := <-when(first == nil, sub.Errors()): // it closes after Done
			q.push(translate(err))
		case err := <-when(first == nil, q.warnings):
			q.push(err)
		case <-sub.Done():
			return
		}
	}
}

// collectRest takes all errors of a subscription that is done.
func (q *errorQueue) collectRest(sub *raftgroup.Subscription, translate func(error) error) {
	for {
		out, first := q.head()
		select {
		case out <- first:
			q.pop()
		case err, ok := <-sub.Errors():
			if !ok {
				return
			}
			q.push(translate(err))
		case err := <-when(first == nil, q.warnings):
			q.push(err)
		}
	}
}

// head returns the error channel and the next error for it, or two nils.
func (q *errorQueue) head() (chan<- error, error) {
	if len(q.queue) == 0 {
		return nil, nil
	}
	return q.out, q.queue[0]
}

// when disables a case of a select unless ready.
func when(ready bool, errs <-chan error) <-chan error {
	if !ready {
		return nil
	}
	return errs
}

func (q *errorQueue) push(err error) {
	if err != nil {
		q.queue = append(q.queue, err)
	}
}

func (q *errorQueue) pop() {
	q.queue[0] = nil
	q.queue = q.queue[1:]
}

// finish hands the queue to a reader that keeps reading, so that a program which exits after Shutdown has seen its
// errors. It returns those that the reader has not taken in time.
func (q *errorQueue) finish(shutdown <-chan struct{}) (unread []error) {
	var overdue <-chan time.Time
	for len(q.queue) > 0 {
		select {
		case q.out <- q.queue[0]:
			q.pop()
		case <-shutdown:
			shutdown, overdue = nil, time.After(shutdownGrace)
		case <-overdue:
			return q.queue
		case <-time.After(errorGrace):
			return q.queue
		}
	}
	return nil
}
