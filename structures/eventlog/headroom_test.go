package eventlog

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/raftgroup"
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

func resizing(limit int64) *eventlogpb.Command {
	return &eventlogpb.Command{Op: eventlogpb.Command_RESIZE, Named: &eventlogpb.Retention{MaxBytes: limit}}
}

// The handle that decided to resize the log may crash at once, so Apply alone must keep the choice.
func TestResizeKeepsAChosenLimit(t *testing.T) {
	for name, c := range map[string]struct {
		choice *eventlogpb.Command
		chosen int64
	}{
		"no policy yet":       {retain(Retention{MaxAge: time.Hour}, undecided), 0},
		"the default":         {retain(Retention{MaxAge: time.Hour}, keep), 0},
		"a higher limit":      {retain(Retention{time.Hour, 1 << 30}, undecided), 1 << 30},
		"a lower limit":       {retain(Retention{time.Hour, 1 << 20}, undecided), 1 << 20},
		"the default's value": {retain(Retention{time.Hour, DefaultMaxBytes}, drop), DefaultMaxBytes},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine()
			rig.Is(t, m.Apply(copycat.Commit{}, base.Encode(c.choice)).err, nil)
			for _, limit := range []int64{widenedBytes, DefaultMaxBytes} {
				rig.Is(t, m.Apply(copycat.Commit{}, base.Encode(resizing(limit))).err, nil)
				rig.Equal(t, m.retention, Retention{time.Hour, cmp.Or(c.chosen, limit)})
				rig.Equal(t, m.policy == keep, c.chosen == 0)
			}
		})
	}
}

// An open upgrade widens the log too, and can still be rolled back.
func TestResizeRaisesTheLevelOnlyOnceTheUpgradeIsFinal(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1, LevelsBehind: raftgroup.FeatureLevel - uint32(base.V6)}, func(t *testing.T, c *virtual.Cluster) {
		c.Stop(0)
		c.SetLevel(0, raftgroup.FeatureLevel)
		rig.Is(t, c.Start(0), nil)
		ctx, cc := t.Context(), c.Node(0)
		l := rig.Must(Open[int](ctx, cc, "l"))(t)
		expectResize := func(limit int64, level byte) {
			t.Helper()
			rig.Is(t, l.resize(ctx, limit, func() bool { return true }), nil)
			rig.Equal(t, l.holds(l.machine.isWidened), limit == widenedBytes)
			time.Sleep(time.Second) // the status follows
			status, _ := cc.DataStructureStatus(copycat.NamedID("l"))
			rig.Equal(t, status.FeatureLevel, uint32(level))
		}
		expectResize(widenedBytes, base.V6)
		rig.Is(t, copycat.FinalizeUpgrade(ctx, cc), nil)
		expectResize(DefaultMaxBytes, base.V7)
		expectResize(widenedBytes, base.V7)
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
