package value

import (
	"math"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/changes"
)

func TestValue(t *testing.T) {
	ctx, c := rig.Start(t, 1)
	v, text := rig.Must(Open[float64](ctx, c.Nodes[0], "v"))(t), rig.Must(Open[string](ctx, c.Nodes[0], "v"))(t)
	watch := rig.Pull(t, v.Watch(ctx))
	rig.Equal(t, rig.Must(watch())(t), Entry[float64]{})
	rig.Equal(t, rig.Must(v.CompareAndSwap(ctx, 0, 5))(t), 1)
	actual, err := v.CompareAndSwap(ctx, 0, 6)
	rig.Is(t, err, ErrConflict)
	rig.Equal(t, actual, 1)
	rig.Equal(t, rig.Must(text.Get(ctx, copycat.AtLeast(v.Position())))(t), Entry[string]{"5", 1})

	rig.Is(t, rig.Err(v.Set(ctx, math.NaN())), structures.ErrEncode)
	rig.Is(t, rig.Err(text.Set(ctx, strings.Repeat("x", structures.MaxValueBytes+1))), structures.ErrTooLarge)
	rig.Is(t, rig.Err(OpenCounter(ctx, c.Nodes[0], "v")), structures.ErrWrongKind)
	rig.Is(t, rig.Err(Open[int](ctx, c.Nodes[0], "v", WithCodec(copycat.DefaultCodec[bool]()))), structures.ErrInvalid)
	rig.Must(text.Set(ctx, "text"))(t)
	unreadable, err := v.Get(ctx)
	rig.Is(t, err, structures.ErrDecode)
	rig.Must(v.CompareAndSwap(ctx, unreadable.Revision, 7))(t)

	rig.Equal(t, rig.Must(watch())(t), Entry[float64]{5, 1})
	rig.Is(t, rig.Err(watch()), structures.ErrDecode)
	rig.Equal(t, rig.Must(watch())(t), Entry[float64]{7, 3})
	rig.Is(t, v.Close(ctx), nil)
	rig.Is(t, rig.Err(watch()), structures.ErrClosed)
}

func TestCounter(t *testing.T) {
	ctx, c := rig.Start(t, 1)
	counter := rig.Must(OpenCounter(ctx, c.Nodes[0], "c"))(t)
	watch := rig.Pull(t, counter.Watch(ctx))
	rig.Equal(t, rig.Must(watch())(t), Entry[int64]{})
	const n = 2 * changes.Backlog
	var adds []func() (int64, error)
	for range n {
		adds = append(adds, rig.Go(func() (int64, error) { return counter.Add(ctx, 1) }))
	}
	counts := make(map[int64]bool)
	for _, wait := range adds {
		counts[rig.Must(wait())(t)] = true
	}
	rig.Equal(t, len(counts), n)
	rig.Equal(t, rig.Must(watch())(t), Entry[int64]{n, n}) // it lagged

	rig.Is(t, rig.Err(counter.Add(ctx, math.MaxInt64)), ErrOverflow)
	rig.Is(t, counter.CompareAndSwap(ctx, 0, 1), ErrConflict)
	rig.Is(t, counter.CompareAndSwap(ctx, n, -1), nil)
	rig.Is(t, counter.Set(ctx, 9), nil)
	rig.Equal(t, rig.Must(watch())(t), Entry[int64]{-1, n + 1})

	c.Nodes[0].Shutdown()
	rig.Equal(t, rig.Must(rig.Must(OpenCounter(ctx, c.Start(0), "c"))(t).Get(ctx, copycat.LocalRead))(t), 9)
}
