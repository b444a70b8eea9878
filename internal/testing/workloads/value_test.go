//go:build system

package workloads

import (
	"context"
	"errors"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/value"
)

type valueOp struct {
	Do       string
	Value    int
	Revision uint64
}

type valueAnswer struct {
	value.Entry[int]
	Conflict bool
}

var valueWorkload = workload[*value.Value[int], valueOp, valueAnswer]{
	name: "value",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*value.Value[int], error) {
		return value.Open[int](ctx, cc, name)
	},
	do: func(ctx context.Context, v *value.Value[int], q valueOp) (a valueAnswer, err error) {
		switch q.Do {
		case "get":
			a.Entry, err = v.Get(ctx)
		case "set":
			a.Revision, err = v.Set(ctx, q.Value)
		case "swap":
			a.Revision, err = v.CompareAndSwap(ctx, q.Revision, q.Value)
		}
		if a.Conflict = errors.Is(err, value.ErrConflict); a.Conflict {
			err = nil
		}
		return a, err
	},
}

func TestValueIsLinearizable(t *testing.T) {
	c := start(t, valueWorkload)
	c.run(func(c *client[valueOp, valueAnswer]) bool {
		read, _ := c.call(valueOp{Do: "get"})
		_, ok := c.call(valueOp{[]string{"set", "swap"}[c.random.IntN(2)], c.unique(), read.Revision})
		return ok
	})
	type state = value.Entry[int]
	checkLinearizable(t, c.history, state{}, func(s state, op operation[valueOp, valueAnswer]) []state {
		want := valueAnswer{Conflict: op.Input.Do == "swap" && op.Input.Revision != s.Revision}
		if op.Input.Do == "get" {
			want.Value = s.Value
		} else if !want.Conflict {
			s = state{Value: op.Input.Value, Revision: s.Revision + 1}
		}
		if want.Revision = s.Revision; op.Outcome == succeeded && op.Answer != want {
			return nil
		}
		return []state{s}
	})
}
