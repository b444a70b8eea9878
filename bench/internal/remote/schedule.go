package remote

import (
	"context"
	"errors"
	"sync"
	"time"
)

// ScheduledCall is a call that a node begins at a given time, whether or not earlier ones have returned.
type ScheduledCall struct {
	Call
	At time.Duration // on the node's clock: see Answer.Clock
}

// TimedReply is the outcome of a ScheduledCall. Its times are of the node's clock.
type TimedReply struct {
	Reply
	Began, Ended time.Duration
}

// clock is monotonic, and unrelated to the clock of any other process.
func (s *Server) clock() time.Duration { return time.Since(s.joined) }

// schedule makes calls that are sorted by time, and returns a reply for each.
func (s *Server) schedule(ctx context.Context, calls []ScheduledCall) ([]TimedReply, error) {
	replies, errs := make([]TimedReply, len(calls)), make([]error, len(calls))
	var running sync.WaitGroup
	defer running.Wait()
	for i := range calls {
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(calls[i].At - s.clock()):
		}
		running.Go(func() {
			r := &replies[i]
			r.Began = s.clock()
			r.Reply, errs[i] = s.call(ctx, &calls[i].Call)
			r.Ended = s.clock()
		})
	}
	running.Wait()
	return replies, errors.Join(errs...)
}
