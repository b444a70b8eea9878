package eventlog

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// The rules depend on DefaultMaxBytes, so the test carries events of 1 MiB in one story.
func TestNewConsumerLeavesTheWritersHeadroom(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		const fit, room = DefaultMaxBytes >> 20, headroom >> 20
		ctx, event := t.Context(), make([]byte, 1<<20-EventOverhead)
		l := rig.Must(Open[[]byte](ctx, c.Node(0), "l"))(t)
		status := func() Status { return rig.Must(l.Status(ctx))(t) }
		carry := func(events int) {
			for range events {
				rig.Is(t, l.CommitOffset(ctx, "billing", rig.Must(l.TryAppend(ctx, event))(t)+1), nil)
			}
		}
		carry(fit + 4)

		failure := errors.New("no database yet")
		rig.Is(t, l.Consume(ctx, "search", func(context.Context, Event[[]byte]) error { return failure }), failure)
		rig.Equal(t, len(backlogs(c.Node(0))), 1)
		rig.Equal(t, status().Retention, Retention{})
		rig.Is(t, l.SetRetention(ctx, Retention{MaxAge: time.Hour}), nil) // it keeps the headroom
		carry(room)
		expectFull(t, rig.Err(l.TryAppend(ctx, event)), "search")
		rig.Equal(t, status().Oldest, 5)

		// The consumer catches up, and is rewound before a writer has narrowed the limit.
		rig.Is(t, errors.Join(l.CommitOffset(ctx, "search", status().Next), l.SetOffset(ctx, "search", Oldest)), nil)
		rig.Equal(t, status().Bytes, DefaultMaxBytes)
		carry(room / 4)
		rig.Equal(t, status().Oldest, 5+room)

		rig.Is(t, l.DeleteConsumer(ctx, "search"), nil)
		carry(1)
		rig.Equal(t, status().Bytes, DefaultMaxBytes)
		rig.Equal(t, status().Retention, Retention{MaxAge: time.Hour})

		// A log that stops dropping events is full too.
		rig.Is(t, errors.Join(l.SetRetention(ctx, Retention{MaxBytes: DefaultMaxBytes}), l.SetOffset(ctx, "audit", Oldest)), nil)
		rig.Equal(t, l.holds(l.machine.isWidened), false)
		rig.Is(t, l.SetRetention(ctx, Retention{}), nil)
		carry(1)
	}, func(c *copycat.Config) { c.Logger, c.SnapshotBytes = slog.New(slog.DiscardHandler), 1<<30 })
}

func TestWideningYieldsToAChosenLimit(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l := rig.Must(Open[int](ctx, c.Nodes[0], "l"))(t)
		rig.Must(l.Append(ctx, 1))(t)
		for _, chosen := range []Retention{{}, {MaxBytes: DefaultMaxBytes + headroom}, {time.Hour, DefaultMaxBytes}, {MaxAge: time.Hour}} {
			rig.Is(t, l.SetRetention(ctx, chosen), nil)
			rig.Is(t, l.replaceLimit(ctx, widenedBytes), nil) // it was decided before the choice
			rig.Equal(t, rig.Must(l.Status(ctx))(t).Retention, chosen)
			rig.Equal(t, l.holds(l.machine.isWidened), chosen.MaxBytes == 0)
		}
	})
}

func TestWhichOffsetsReachBack(t *testing.T) {
	m := newMachine()
	for _, cmd := range []*eventlogpb.Command{
		retain(Retention{MaxBytes: 3 * EventOverhead}, undecided), appending(undecided, nil, nil, nil), appending(undecided, nil, nil),
		retain(Retention{}, undecided), seek("dormant", Oldest), seek("overtaken", 1), seek("running", 4), appending(keep, nil),
	} {
		rig.Is(t, m.Apply(copycat.Commit{}, base.Encode(cmd)).err, nil)
	}
	for _, c := range []struct {
		name         string
		offset       uint64
		rewind, want bool
	}{
		{"new", Oldest, false, true},
		{"dormant", Oldest, false, true},
		{"overtaken", 3, false, true},
		{"overtaken", Oldest, false, false},
		{"running", 3, true, true},
		{"running", 3, false, false},
		{"running", 4, true, false},
		{"running", 5, false, false},
	} {
		if got := m.reachesBack(consumer{name: c.name, offset: c.offset}, c.rewind); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
