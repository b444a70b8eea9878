package channels

import (
	"errors"
	"time"

	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	errorBuffer = 64
	// errorOverhead is what a queued error counts beyond the bytes of its change.
	errorOverhead = 256
	// errorGrace is how long the last errors wait for a reader that takes none of them.
	errorGrace = time.Second
	// shutdownGrace is how long they delay a shutdown for a reader that is slow.
	shutdownGrace = 5 * time.Second
)

// errorQueue is the only sender on the error channel. It drops no error of a proposal.
type errorQueue struct {
	out      chan error
	refused  chan error // of the pump, which closes it
	warnings chan error // capacity 1
	limit    int64      // of bytes, beyond which the pump waits

	// Owned by the goroutine that calls collect and finish.
	queue []error
	bytes int64
}

func newErrorQueue(limit int64) *errorQueue {
	return &errorQueue{out: make(chan error, errorBuffer), refused: make(chan error), warnings: make(chan error, 1), limit: limit}
}

// warn never blocks. It drops the warning if an earlier one is still waiting.
func (q *errorQueue) warn(err error) {
	select {
	case q.warnings <- err:
	default:
	}
}

// collect passes errors on until the subscription and the pump have no more. While the program does not read,
// the subscription keeps and bounds its own errors. After its end it would drop them, so they are all taken then.
// It passes blocked an unread error when such errors stop the pump, and nil when they no longer do.
func (q *errorQueue) collect(sub *raftgroup.Subscription, translate func(error) error, blocked func(error)) {
	engine, refused, ending := sub.Errors(), q.refused, sub.Done()
	for ended, wasBlocked := false, false; engine != nil || refused != nil; {
		var out chan<- error
		var first error
		if len(q.queue) > 0 {
			out, first = q.out, q.queue[0]
		}
		full := !ended && q.bytes > q.limit
		switch {
		case full && len(q.out) == cap(q.out):
			blocked(q.queue[len(q.queue)-1])
			wasBlocked = true
		case wasBlocked:
			blocked(nil)
			wasBlocked = false
		}
		select {
		case out <- first:
			q.pop()
		case err, ok := <-when(ended || len(q.queue) == 0, engine):
			if q.push(translate(err)); !ok {
				engine = nil
			}
		case err, ok := <-when(!full, refused):
			if q.push(err); !ok {
				refused = nil
			}
		case err := <-when(len(q.queue) == 0, q.warnings):
			q.push(err)
		case <-ending:
			ended, ending = true, nil
		}
	}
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
		q.queue, q.bytes = append(q.queue, err), q.bytes+sizeOf(err)
	}
}

func (q *errorQueue) pop() {
	q.bytes -= sizeOf(q.queue[0])
	q.queue[0] = nil
	q.queue = q.queue[1:]
}

func sizeOf(err error) int64 {
	if failed, ok := errors.AsType[*api.ProposalError](err); ok {
		return errorOverhead + int64(len(failed.Proposal))
	}
	return errorOverhead
}

// finish hands the queue to a reader that keeps reading, and closes the channel. It returns how many errors it had to join.
func (q *errorQueue) finish(shutdown <-chan struct{}) (joined int) {
	defer close(q.out)
	var overdue <-chan time.Time
	for len(q.queue) > 0 {
		select {
		case q.out <- q.queue[0]:
			q.pop()
		case <-shutdown:
			shutdown, overdue = nil, time.After(shutdownGrace)
		case <-overdue:
			return q.joinRest()
		case <-time.After(errorGrace):
			return q.joinRest()
		}
	}
	return 0
}

// joinRest leaves the whole queue in the channel as one error, so that no goroutine waits for a reader.
func (q *errorQueue) joinRest() int {
	rest := q.queue
	q.queue = nil
	select {
	case oldest := <-q.out: // frees a slot
		rest = append([]error{oldest}, rest...)
	default:
	}
	q.out <- errors.Join(rest...)
	return len(rest)
}
