package quorum

import (
	"context"
	"time"
)

type commitMark struct{}

// LimitCommit marks a context under which a proposal waits for its commit only until a deadline.
func LimitCommit(ctx context.Context, deadline time.Time) context.Context {
	return context.WithValue(ctx, commitMark{}, deadline)
}

// CommitDeadline returns the deadline of that mark, if ctx or one of its parents has it.
func CommitDeadline(ctx context.Context) (_ time.Time, ok bool) {
	deadline, ok := ctx.Value(commitMark{}).(time.Time)
	return deadline, ok
}
