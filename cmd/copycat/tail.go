package main

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/structures/eventlog"
)

type logEvent struct {
	Offset uint64    `json:"offset"`
	Time   time.Time `json:"time"`
	Value  stored    `json:"value"`
}

func tailLog(ctx context.Context, t *task) error {
	last := t.flags.Uint("n", 10, "start with the last `number` of events")
	from := t.flags.Uint64("from", 0, "start at this `offset` instead")
	follow := t.flags.Bool("f", false, "also print new events, until Ctrl-C")
	if _, err := t.parse(ctx, "LOG", "Prints the offset, time and value of the last events of an event log."); err != nil {
		return err
	}
	log, err := eventlog.Open[string](ctx, t.node(), t.name)
	if err != nil {
		return err
	}
	defer closeQuietly(ctx, log)
	if *from == 0 {
		if *from, err = startOfLast(ctx, log, *last); err != nil {
			return err
		}
	}
	read := log.Read
	if *follow {
		read = log.Follow
	}
	for event, err := range read(ctx, *from) {
		if e := (logEvent{event.Offset, event.Time.UTC(), stored(event.Value)}); err == nil {
			err = emit(t, e, fmt.Sprintf("%d\t%s\t%s", e.Offset, e.Time.Format(time.RFC3339), e.Value))
		}
		if err != nil {
			return untilInterrupt(ctx, err)
		}
	}
	return nil
}

// startOfLast counts events, because offsets jump after a restore.
func startOfLast(ctx context.Context, log *eventlog.Log[string], n uint) (uint64, error) {
	s, err := log.Status(ctx)
	if err != nil {
		return 0, err
	}
	var offsets []uint64
	for e, err := range log.Read(ctx, eventlog.Oldest) {
		if err != nil {
			return 0, err
		}
		if offsets = append(offsets, e.Offset); uint(len(offsets)) > n {
			offsets = offsets[1:]
		}
	}
	return append(offsets, s.Next)[0], nil
}
