package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/copycat-replication/copycat/internal/control/inquiry"
)

type logConsumer struct {
	Name stored `json:"name"`
	inquiry.Consumer
}

func (c logConsumer) String() string {
	return fmt.Sprintf("%s\toffset %d\tlag %d (%s, %s)\tlost %d\tholds %t",
		c.Name, c.Offset, c.Lag, humanize.IBytes(uint64(c.Bytes)), c.Age.Round(time.Second), c.Lost, c.Holds)
}

func logConsumers(ctx context.Context, t *task) error {
	t.destructive()
	t.freeing, t.raising = true, true // the log raises its level only once the upgrade is final
	move := t.flags.String("move", "", "move the `consumer` to the offset of -to; stop it first")
	to := t.flags.String("to", "", "for -move: an `offset`, oldest, or end")
	remove := t.flags.String("delete", "", "delete the `consumer`, so that the log keeps no event for it")
	_, err := t.parse(ctx, "LOG", "Lists the consumers of an event log, or moves or deletes one. Lag counts the retained events that a consumer\n"+
		"has not processed, with their size and greatest age, and lost counts the dropped ones. A full log waits for those that hold.")
	switch {
	case err != nil:
		return err
	case (*move == "") != (*to == ""):
		return usageError(t.flags, "-move and -to go together")
	case *move != "" && *remove != "":
		return usageError(t.flags, "give -move or -delete, not both")
	case *move != "":
		return changeConsumer(ctx, t, inquiry.Request{Op: inquiry.MoveConsumer, Key: *move}, *to)
	case *remove != "":
		return changeConsumer(ctx, t, inquiry.Request{Op: inquiry.DeleteConsumer, Key: *remove}, "")
	}
	return t.ask(ctx, inquiry.Request{Op: inquiry.Consumers}, func(row inquiry.Row) error {
		c := logConsumer{stored(row.Key), *row.Consumer}
		return emit(t, c, c.String())
	}, kindLog)
}

// changedConsumer is the result of -move or -delete.
type changedConsumer struct {
	Name stored `json:"name"`
	Done string `json:"done"`
}

// changeConsumer refuses an unknown name, because moving it would create a consumer for which the log waits.
func changeConsumer(ctx context.Context, t *task, req inquiry.Request, to string) (err error) {
	verb := "delete"
	if req.Op == inquiry.MoveConsumer {
		verb = "move"
		if req.Number, err = strconv.ParseUint(to, 10, 64); err != nil && to != "oldest" && to != "end" { // oldest is 0
			return usageError(t.flags, "-to must be an offset, oldest, or end")
		}
	}
	s, err := t.open(ctx, kindLog)
	if err != nil {
		return err
	}
	var found inquiry.Row
	err = s.ask(ctx, inquiry.Request{Op: inquiry.Consumers}, func(row inquiry.Row) error {
		if row.Key == req.Key {
			found = row
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case found.Consumer == nil:
		return fmt.Errorf("the log %q has no consumer %q", t.name, req.Key)
	case to == "end":
		req.Number = found.Number
	}
	consequence := fmt.Sprintf("This %ss the consumer %q, which is at offset %d with %d unprocessed events.", verb, req.Key, found.Consumer.Offset, found.Consumer.Lag)
	if err := t.confirm(ctx, consequence, verb); err != nil {
		return err
	}
	if err := s.ask(ctx, req, nil); err != nil {
		return err
	}
	result := changedConsumer{stored(req.Key), verb + "d"}
	return emit(t, result, fmt.Sprintf("%s consumer %s", result.Done, result.Name))
}
