// Command scheduler runs a job every ten seconds, on one of its nodes. An elected leader enqueues each run, and
// workers on all nodes consume the queue. Start it on each machine, with the flags of copycat.Config.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/queue"
)

const period = 10 * time.Second

// schedule calls job at least once for each period, until ctx ends. It calls it again only if a worker fails.
func schedule(ctx context.Context, cc copycat.CopyCat, job func(ctx context.Context, due time.Time) error) error {
	// A promotion, a recovery or an undo ends the handles. The keeper then calls start again.
	kept, err := copycat.KeepOpen(ctx, cc, func(ctx context.Context, cc copycat.CopyCat) (*loops, error) { return start(ctx, cc, job) })
	if err != nil {
		return err
	}
	err = awaitFailure(ctx, kept)
	grace, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return errors.Join(err, kept.Close(grace))
}

// awaitFailure returns when ctx ends, or with an error that opening the structures again would not cure.
func awaitFailure(ctx context.Context, kept *copycat.Keeper[*loops]) error {
	for {
		current, err := kept.Get(ctx)
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-current.ended:
			if current.failure != nil {
				return current.failure
			}
		}
	}
}

// loops are the planner and the workers on one set of handles.
type loops struct {
	ended   chan struct{}
	failure error // nil if the keeper has ended them
}

// Close lets the running jobs finish. The keeper has canceled their context, and closes the structures afterwards.
func (l *loops) Close(ctx context.Context) error {
	select {
	case <-l.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// start opens the structures, and runs the loops until ctx ends.
func start(ctx context.Context, cc copycat.CopyCat, job func(ctx context.Context, due time.Time) error) (*loops, error) {
	runs, err := queue.Open[time.Time](ctx, cc, "runs")
	if err != nil {
		return nil, err
	}
	plan, err := kv.Open[time.Time](ctx, cc, "plan")
	if err != nil {
		return nil, err
	}
	planner, err := election.Open[string](ctx, cc, "planner")
	if err != nil {
		return nil, err
	}
	tasks, working := errgroup.WithContext(ctx)
	tasks.Go(func() error {
		return planner.Run(working, cc.Status().NodeID, func(ctx context.Context, l *election.Leadership[string]) error {
			for {
				if err := enqueueNext(ctx, plan, runs, l.Term()); err != nil && !errors.Is(err, copycat.ErrNoResult) {
					return err
				}
			}
		})
	})
	tasks.Go(func() error {
		return runs.Consume(working, 4, func(ctx context.Context, d *queue.Delivery[time.Time]) error { return job(ctx, d.Value) })
	})
	l := &loops{ended: make(chan struct{})}
	go func() {
		defer close(l.ended)
		if err := tasks.Wait(); ctx.Err() == nil {
			l.failure = err
		}
	}()
	return l, nil
}

// enqueueNext waits for the next run and enqueues it. A leader may die between the two writes. Its successor
// then repeats both, and PutOnce drops the duplicate.
func enqueueNext(ctx context.Context, plan *kv.Map[time.Time], runs *queue.Queue[time.Time], term uint64) error {
	next, err := plan.Get(ctx, "next")
	if errors.Is(err, kv.ErrNotFound) {
		next.Value = time.Now().UTC().Truncate(period)
	} else if err != nil {
		return err
	}
	select {
	case <-time.After(time.Until(next.Value)):
	case <-ctx.Done():
		return ctx.Err()
	}
	if _, err := runs.PutOnce(ctx, next.Value.Format(time.RFC3339), next.Value); err != nil {
		return err
	}
	_, err = plan.Put(ctx, "next", next.Value.Add(period), kv.WithFence("planner", term))
	return err
}

func main() {
	config := copycat.DefaultConfig()
	config.Logger = slog.Default()
	if err := config.ParseFlags(flag.CommandLine, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
	if flag.NArg() > 0 {
		log.Fatalf("unexpected argument %q", flag.Arg(0))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cc, err := copycat.NewCopyCatContext(ctx, config)
	if err == nil {
		err = schedule(ctx, cc, func(_ context.Context, due time.Time) error {
			log.Println("running the job of", due.Format(time.TimeOnly))
			return nil
		})
		cc.Shutdown()
	}
	if ctx.Err() == nil {
		log.Fatal(err)
	}
}
