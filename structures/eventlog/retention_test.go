package eventlog

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

func TestOpenChangesOnlyTheLimitsThatItNames(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		const large = 4 * DefaultMaxBytes
		for _, step := range []struct{ named, want Retention }{
			{Retention{MaxBytes: large}, Retention{0, large}},
			{Retention{}, Retention{0, large}},
			{Retention{MaxAge: time.Hour}, Retention{time.Hour, large}},
			{Retention{MaxBytes: 1 << 20}, Retention{time.Hour, 1 << 20}},
			{Retention{time.Minute, large}, Retention{time.Minute, large}},
		} {
			l := rig.Must(Open[int](ctx, c.Nodes[0], "l", WithRetention(step.named)))(t)
			rig.Equal(t, rig.Must(l.Status(ctx))(t).Retention, step.want)
		}
	})
}

func TestOpenOnlyRaisesTheLimitsOfALogWithEvents(t *testing.T) {
	const small, large = 1 << 20, 4 * DefaultMaxBytes
	var warnings atomic.Int32
	count := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey && strings.Contains(a.Value.String(), "call SetRetention") {
			warnings.Add(1)
		}
		return a
	}
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		ctx := t.Context()
		for name, step := range map[string]struct{ stored, named, want Retention }{
			"adds an age":           {named: Retention{MaxAge: time.Second}},
			"chooses a small size":  {named: Retention{MaxBytes: small}},
			"chooses the default":   {named: Retention{MaxBytes: DefaultMaxBytes}},
			"chooses a large size":  {named: Retention{MaxBytes: large}},
			"lowers both":           {Retention{time.Hour, large}, Retention{time.Second, DefaultMaxBytes}, Retention{time.Hour, large}},
			"lowers the age":        {Retention{time.Hour, small}, Retention{time.Second, large}, Retention{time.Hour, large}},
			"lowers the size":       {Retention{time.Minute, large}, Retention{time.Hour, small}, Retention{time.Hour, large}},
			"raises both":           {Retention{time.Minute, small}, Retention{time.Hour, large}, Retention{time.Hour, large}},
			"raises only the age":   {Retention{MaxAge: time.Minute}, Retention{MaxAge: time.Hour}, Retention{MaxAge: time.Hour}},
			"raises to the default": {Retention{MaxBytes: small}, Retention{MaxBytes: DefaultMaxBytes}, Retention{MaxBytes: DefaultMaxBytes}},
			"repeats the default":   {Retention{MaxBytes: DefaultMaxBytes}, Retention{MaxBytes: DefaultMaxBytes}, Retention{MaxBytes: DefaultMaxBytes}},
		} {
			first := rig.Must(Open[int](ctx, c.Node(0), name, WithRetention(step.stored)))(t)
			rig.Must(first.Append(ctx, 1))(t)
			time.Sleep(2 * time.Second)
			warnings.Store(0)
			got := rig.Must(rig.Must(Open[int](ctx, c.Node(0), name, WithRetention(step.named)))(t).Status(ctx))(t)
			if warned := warnings.Load() == 1; got.Retention != step.want || got.Oldest != 1 || warned != (step.named != step.want) {
				t.Errorf("%s: %+v, want %+v and the event; %d warnings", name, got, step.want, warnings.Load())
			}
		}
	}, func(cfg *copycat.Config) {
		cfg.Logger = slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: count}))
	})
}

func TestOpenDoesNotLowerTheLimitsOfAnEmptiedLog(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		outdated, current := WithRetention(Retention{MaxAge: time.Second}), Retention{MaxAge: time.Hour}
		l := rig.Must(Open[int](ctx, c.Nodes[0], "log", outdated))(t)
		rig.Must(l.Append(ctx, 1))(t)
		time.Sleep(3 * time.Second)
		rig.Is(t, l.SetRetention(ctx, current), nil)
		got := rig.Must(rig.Must(Open[int](ctx, c.Nodes[0], "log", outdated))(t).Status(ctx))(t)
		if got.Oldest != 2 || got.Retention != current {
			t.Errorf("%+v, want no events and %+v", got, current)
		}
	})
}

func TestRetentionOfStatusChangesNothing(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		for i, chosen := range []Retention{{}, {MaxAge: time.Hour}, {MaxBytes: DefaultMaxBytes}, {time.Hour, 1 << 20}} {
			for _, hasConsumer := range []bool{false, true} {
				l := rig.Must(Open[int](ctx, c.Nodes[0], fmt.Sprint(i, hasConsumer), WithRetention(chosen)))(t)
				if hasConsumer {
					rig.Is(t, l.SetOffset(ctx, "billing", Oldest), nil)
				}
				got := rig.Must(l.Status(ctx))(t).Retention
				rig.Equal(t, got, chosen)
				rig.Is(t, l.SetRetention(ctx, got), nil)
				rig.Equal(t, rig.Must(l.Status(ctx))(t).Retention, chosen)
				rig.Equal(t, l.hasPolicy(eventlogpb.Policy_KEEP), chosen.MaxBytes == 0)
			}
		}
	})
}

// An empty log uses format version 1, and one with events version 2.
func TestConcurrentOpensKeepEachOthersLimits(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		for round := range 6 {
			var handles []*Log[int]
			for range 4 {
				handles = append(handles, rig.Must(Open[int](ctx, c.Nodes[0], fmt.Sprint(round)))(t))
			}
			if round%3 == 0 {
				rig.Must(handles[0].Append(ctx, 1))(t)
			}
			var updates []func() (bool, error)
			for i, l := range handles {
				named := []Retention{{MaxAge: time.Hour}, {MaxBytes: 1 << 30}}[i%2]
				updates = append(updates, rig.Go(func() (bool, error) { return true, l.updateRetention(ctx, named) }))
			}
			for _, wait := range updates {
				rig.Must(wait())(t)
			}
			rig.Equal(t, rig.Must(handles[0].Status(ctx))(t).Retention, Retention{time.Hour, 1 << 30})
		}
	})
}

// Older builds ignore Named, so it must not change what a command of version 1 stores.
func TestNamedLimitsDoNotAffectVersion1(t *testing.T) {
	m := newMachine()
	stale := Retention{time.Hour, DefaultMaxBytes}
	set := func(r Retention, named *eventlogpb.Retention) result {
		return m.Apply(copycat.Commit{}, base.Encode(&eventlogpb.Command{Op: eventlogpb.Command_SET_RETENTION, Retention: r.encode(), Named: named}))
	}
	set(Retention{MaxBytes: 1 << 30}, nil)
	rig.Equal(t, set(stale, &eventlogpb.Retention{MaxAgeNanos: int64(time.Hour)}).intended, Retention{time.Hour, 1 << 30})
	rig.Equal(t, m.retention, stale)
}
