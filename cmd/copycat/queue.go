package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/structures"
)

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
	if *dead {
		return t.ask(ctx, inquiry.Request{Op: inquiry.DeadLetters}, func(row inquiry.Row) error {
			d := deadLetter{row.Number, row.Attempts, row.Time.UTC(), stored(row.Value)}
			return emit(t, d, fmt.Sprintf("%d\t%s\t%d\t%s", d.ID, d.Time.Format(time.RFC3339), d.Attempts, d.Value))
		}, kindQueue)
	}
	return t.ask(ctx, inquiry.Request{Op: inquiry.Depth}, func(row inquiry.Row) error {
		d := row.Queue
		return emit(t, d, fmt.Sprintf("ready      %d\ndelayed    %d\nin flight  %d\ndead       %d\nsize       %s\nlimits     %d items, %s",
			d.Ready, d.Delayed, d.InFlight, d.Dead, humanize.IBytes(uint64(d.Bytes)), d.Capacity, humanize.IBytes(uint64(d.MaxBytes))))
	}, kindQueue)
}

// queueItem is the result of a change of one item.
type queueItem struct {
	ID   uint64 `json:"id"`
	Done string `json:"done"`
}

func (i queueItem) String() string { return fmt.Sprintf("%s item %d", i.Done, i.ID) }

func enqueue(ctx context.Context, t *task) error {
	operands, err := t.parse(ctx, "QUEUE VALUE", "Adds an item to a queue, or fails if that is full. VALUE is as for put.")
	if err != nil {
		return err
	}
	value, err := t.value(operands[0], structures.MaxValueBytes)
	if err != nil {
		return err
	}
	return t.ask(ctx, inquiry.Request{Op: inquiry.Enqueue, Value: value}, func(row inquiry.Row) error {
		item := queueItem{row.Number, "enqueued"}
		return emit(t, item, item.String())
	}, kindQueue)
}

func requeue(ctx context.Context, t *task) error {
	return removeDead(ctx, t, inquiry.Requeue, "requeued", "Moves dead letters to the back of their queue.")
}

func discard(ctx context.Context, t *task) error {
	t.destructive()
	t.freeing = true
	return removeDead(ctx, t, inquiry.Discard, "discarded", "Deletes dead letters.")
}

func removeDead(ctx context.Context, t *task, op inquiry.Op, done, text string) error {
	operands, err := t.parse(ctx, "QUEUE IDS", text+" IDS are those of copycat queue -dead, separated by commas, or all.")
	if err != nil {
		return err
	}
	req, all := inquiry.Request{Op: op}, operands[0] == "all"
	for text := range strings.SplitSeq(operands[0], ",") {
		if id, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64); err == nil {
			req.IDs = append(req.IDs, id)
		} else if !all {
			return usageError(t.flags, "IDS must be numbers that are separated by commas, or all")
		}
	}
	s, err := t.open(ctx, kindQueue)
	if err != nil {
		return err
	}
	if all {
		err = s.ask(ctx, inquiry.Request{Op: inquiry.DeadLetters}, func(row inquiry.Row) error {
			req.IDs = append(req.IDs, row.Number)
			return nil
		})
	}
	slices.Sort(req.IDs)
	if req.IDs = slices.Compact(req.IDs); err == nil && op == inquiry.Discard && len(req.IDs) > 0 {
		err = t.confirm(ctx, fmt.Sprintf("This deletes %d dead letters of %q.", len(req.IDs), t.name), "discard")
	}
	if err == nil {
		err = s.ask(ctx, req, nil)
	}
	for i := 0; i < len(req.IDs) && err == nil; i++ {
		item := queueItem{req.IDs[i], done}
		err = emit(t, item, item.String())
	}
	return err
}
