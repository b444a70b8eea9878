package main

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/copycat-replication/copycat/structures/queue"
)

type queueDepth struct {
	Ready    int   `json:"ready"`
	Delayed  int   `json:"delayed"`
	InFlight int   `json:"in_flight"`
	Dead     int   `json:"dead"`
	Bytes    int64 `json:"bytes"`
	Capacity int   `json:"capacity"`
	MaxBytes int64 `json:"max_bytes"`
}

type deadLetter struct {
	ID       uint64    `json:"id"`
	Attempts int       `json:"attempts"`
	Time     time.Time `json:"time"`
	Value    stored    `json:"value"`
}

func showQueue(ctx context.Context, t *task) error {
	dead := t.flags.Bool("dead", false, "list the dead letters instead: ID, time of the last failure, attempts and value")
	if _, err := t.parse(ctx, "QUEUE", "Shows how many items a queue holds. It takes none."); err != nil {
		return err
	}
	q, err := queue.Open[string](ctx, t.node(), t.name)
	if err != nil {
		return err
	}
	defer closeQuietly(ctx, q)
	if *dead {
		return listDeadLetters(ctx, t, q)
	}
	s, err := q.Status(ctx)
	if err != nil {
		return err
	}
	d := queueDepth{s.Ready - s.Delayed, s.Delayed, s.InFlight, s.Dead, s.Bytes, s.Capacity, s.MaxBytes}
	return emit(t, d, fmt.Sprintf("ready      %d\ndelayed    %d\nin flight  %d\ndead       %d\nsize       %s\nlimits     %d items, %s",
		d.Ready, d.Delayed, d.InFlight, d.Dead, humanize.IBytes(uint64(d.Bytes)), d.Capacity, humanize.IBytes(uint64(d.MaxBytes))))
}

func listDeadLetters(ctx context.Context, t *task, q *queue.Queue[string]) error {
	for letter, err := range q.DeadLetters(ctx) {
		if d := (deadLetter{letter.ID, letter.Attempts, letter.Time.UTC(), stored(letter.Value)}); err == nil {
			err = emit(t, d, fmt.Sprintf("%d\t%s\t%d\t%s", d.ID, d.Time.Format(time.RFC3339), d.Attempts, d.Value))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
