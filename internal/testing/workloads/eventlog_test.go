//go:build system

package workloads

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/eventlog"
)

// logOp appends Value, or, with a Consumer, reads from its stored offset and advances that.
type logOp struct {
	Consumer string
	Value    int
}

type logAnswer struct {
	Offset uint64
	Events []eventlog.Event[int]
}

var eventlogWorkload = workload[*eventlog.Log[int], logOp, logAnswer]{
	name: "eventlog",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*eventlog.Log[int], error) {
		return eventlog.Open[int](ctx, cc, name)
	},
	do: func(ctx context.Context, l *eventlog.Log[int], q logOp) (a logAnswer, err error) {
		if q.Consumer == "" {
			a.Offset, err = l.Append(ctx, q.Value)
			return a, err
		}
		if a.Offset, err = l.Offset(ctx, q.Consumer); err != nil {
			return a, err
		}
		next := a.Offset
		for e, err := range l.Read(ctx, next) {
			if err != nil {
				return a, err
			}
			e.Time = e.Time.UTC()
			a.Events, next = append(a.Events, e), e.Offset+1
		}
		return a, l.SetOffset(ctx, q.Consumer, next)
	},
}

func TestEventLogKeepsEveryAppend(t *testing.T) {
	c := start(t, eventlogWorkload)
	c.run(func(c *client[logOp, logAnswer]) bool {
		_, ok := c.call(logOp{Value: c.unique()})
		c.call(logOp{Consumer: fmt.Sprint(c.id)})
		return ok
	})
	all := c.connect(c.Nodes[0]).must(logOp{Consumer: "last"}).Events
	offsets := make(map[int]uint64)
	for i, e := range all {
		if e.Offset != uint64(i+1) || offsets[e.Value] != 0 || i > 0 && e.Time.Before(all[i-1].Time) {
			t.Fatalf("event %d is out of order or repeated: %+v", i+1, e)
		}
		offsets[e.Value] = e.Offset
	}
	appended, stored := make(map[int]uint64), make(map[int]uint64) // by client
	for _, op := range c.history {
		a := op.Answer
		switch {
		case op.Outcome == unknown:
			delete(stored, op.Client)
		case op.Input.Consumer == "":
			if appended[op.Client] = a.Offset; offsets[op.Input.Value] != a.Offset {
				t.Fatalf("%+v is at offset %d", op, offsets[op.Input.Value])
			}
		case op.Outcome == succeeded:
			from := max(a.Offset, 1)
			next := from + uint64(len(a.Events))
			if want, known := stored[op.Client]; known && from != want {
				t.Fatalf("%+v did not resume at %d", op, want)
			}
			if next <= appended[op.Client] || !slices.Equal(a.Events, all[from-1:next-1]) {
				t.Fatalf("%+v is stale or differs from the final log", op)
			}
			stored[op.Client] = next
		}
	}
}
