package election

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// Run campaigns, and calls lead whenever the caller leads. The context of lead ends with the term or with ctx.
// If the term has ended when lead returns, Run drops its result and campaigns again.
//
// If lead returns during its term, Run resigns and returns that result. If ctx has ended, Run waits for lead,
// resigns, and returns an error that matches ctx's. It also returns the errors of Campaign, as when the handle
// stops. Without a quorum it waits three seconds for the resignation, which then continues in the background.
//
// The node's Shutdown and Leave stop Run as the end of ctx does, but wait only two seconds for lead. Running
// handlers of a queue or an event log on the node get up to a second before lead is cancelled.
// The error then matches structures.ErrClosed, or ctx's if that has ended too.
func (e *Election[T]) Run(ctx context.Context, value T, lead func(context.Context, *Leadership[T]) error) error {
	if lead == nil {
		return e.list.Wrap("run", fmt.Errorf("%w: nil function", structures.ErrInvalid))
	}
	return e.list.Loop(ctx, "run", func(ctx context.Context) error {
		for {
			l, err := e.Campaign(ctx, value)
			if err != nil {
				return err
			}
			if again, err := l.serve(ctx, lead); !again {
				return err
			}
		}
	})
}

// serve calls lead for one term, and resigns also if it panics.
func (l *Leadership[T]) serve(ctx context.Context, lead func(context.Context, *Leadership[T]) error) (again bool, err error) {
	defer func() {
		ctx, cancel := lease.Settling(ctx)
		defer cancel()
		_ = l.Resign(ctx) // the term has ended for its owner, whatever the error
	}()
	work, cancel := l.own.During(ctx)
	defer cancel()
	defer l.election.list.NewWatchdog(1).Watch(work, func() slog.Attr { return slog.Uint64("term", l.Term()) })()
	err = lead(work, l)
	if ended := base.LoopErr(ctx); ended != nil {
		if !errors.Is(err, ended) {
			err = errors.Join(err, l.election.list.Wrap("run", ended))
		}
		return false, err
	}
	return l.own.Err() != nil, err
}
