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
	At time.Time
}

// TimedReply is the outcome of a ScheduledCall. Its times are of the wall clock, which the nodes of one machine share.
type TimedReply struct {
	Reply
	Began, Ended time.Time
}

// schedule makes calls that are sorted by time, and returns a reply for each.
func (s *Server) schedule(ctx context.Context, calls []ScheduledCall) ([]TimedReply, error) {
	replies, errs := make([]TimedReply, len(calls)), make([]error, len(calls))
	var running sync.WaitGroup
	defer running.Wait()
	for i := range calls {
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(time.Until(calls[i].At)):
		}
		running.Go(func() {
			r := &replies[i]
			r.Began = time.Now()
			r.Reply, errs[i] = s.call(ctx, &calls[i].Call)
			r.Ended = time.Now()
		})
	}
	running.Wait()
	return replies, errors.Join(errs...)
}
