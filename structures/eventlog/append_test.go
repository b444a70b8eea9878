package eventlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

const smallLog = 10 // events of one digit

// openFull returns a full log that keeps unprocessed events. It has no consumer yet.
func openFull(ctx context.Context, t *testing.T, cc copycat.CopyCat) *Log[int] {
	t.Helper()
	l := rig.Must(Open[int](ctx, cc, "l"))(t)
	rig.Is(t, rig.Must(l.handle.ProposeAs(ctx, base.V1, retain(Retention{MaxBytes: smallLog * (EventOverhead + 1)}, keep)))(t).err, nil)
	rig.Must(l.Append(ctx, make([]int, smallLog)...))(t)
	return l
}

func expectFull(t *testing.T, err error, consumer string) {
	t.Helper()
	rig.Is(t, err, structures.ErrFull)
	if full, ok := errors.AsType[*FullError](err); !ok || full.Consumer != consumer || !strings.Contains(err.Error(), "copycat consumers") {
		t.Fatalf("%v does not name %q and the remedy", err, consumer)
	}
}

func backlogs(cc copycat.CopyCat) []copycat.Condition {
	return slices.DeleteFunc(cc.Status().Conditions, func(c copycat.Condition) bool { return c.Kind != copycat.ConditionConsumerBehind })
}

func metricsOf(t *testing.T, cc copycat.CopyCat) string {
	t.Helper()
	var text strings.Builder
	rig.Is(t, cc.WriteMetrics(&text), nil)
	return text.String()
}

func expectSeries(t *testing.T, metrics string, series ...string) {
	t.Helper()
	for _, s := range series {
		if s = strings.Replace(s, "{", `{structure="`+copycat.NamedID("l").String()+`",name="l"`, 1); !strings.Contains(metrics, "\ncopycat_structure_"+s+"\n") {
			family, _, _ := strings.Cut(s, "{")
			t.Errorf("the metrics lack %s, and have %q", s, regexp.MustCompile(`(?m)^copycat_structure_`+family+`.*`).FindAllString(metrics, 10))
		}
	}
}

// The handle was opened during the upgrade. Since that became final, another handle has switched the log and filled it.
func TestUnstoredChoiceWaitsForNoConsumer(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l := openFull(ctx, t, c.Nodes[0])
		rig.Is(t, l.SetOffset(ctx, "slow", 1), nil)
		l.unstoredChoice.Store(true)

		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		rig.Must(l.Append(brief, 1))(t)
		rig.Equal(t, rig.Must(l.Status(ctx))(t).Oldest, 2)
	})
}

func TestFullLogWaitsForItsSlowestConsumer(t *testing.T) {
	rig.Simulate(t, 2, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l, other := openFull(ctx, t, c.Nodes[0]), rig.Must(Open[int](ctx, c.Nodes[1], "l"))(t)
		rig.Is(t, errors.Join(l.SetOffset(ctx, "slow", 1), l.SetOffset(ctx, "fast", 3)), nil)
		expectFull(t, rig.Err(other.TryAppend(ctx, 1)), "slow")
		rig.Is(t, rig.Err(l.Append(ctx, make([]int, smallLog+1)...)), structures.ErrTooLarge)

		before := l.Position()
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := l.Append(brief, 1)
		expectFull(t, err, "slow")
		rig.Is(t, err, context.DeadlineExceeded)
		if errors.Is(err, structures.ErrOutcomeUnknown) || l.Position() != before {
			t.Errorf("an append that only waited has proposed something: %v", err)
		}

		warning := backlogs(c.Nodes[1])[0]
		rig.Equal(t, []string{warning.StructureName, string(warning.Severity)}, []string{"l", "warning"})
		rig.Equal(t, strings.Contains(warning.Cause.Error(), `"slow"`) && strings.Contains(warning.Remedy, "copycat consumers"), true)
		expectSeries(t, metricsOf(t, c.Nodes[1]), `conditions{,kind="consumer_behind",severity="warning"} 1`)

		// The small append must not overtake the large one, which needs both consumers to move.
		large := rig.Go(func() (uint64, error) { return l.Append(ctx, 1, 2, 3) })
		time.Sleep(time.Second)
		small := rig.Go(func() (uint64, error) { return l.Append(ctx, 4) })
		rig.Is(t, other.DeleteConsumer(ctx, "slow"), nil)
		time.Sleep(time.Second)
		rig.Is(t, other.CommitOffset(ctx, "fast", 4), nil)
		rig.Equal(t, rig.Must(large())(t), smallLog+1)
		rig.Is(t, other.SetOffset(ctx, "fast", smallLog+4), nil)
		rig.Equal(t, rig.Must(small())(t), smallLog+4)
		rig.Equal(t, len(backlogs(c.Nodes[0])), 0)
	})
}

func TestWaitingAppendsEnd(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(context.Context, copycat.CopyCat, *Log[int]) error
		want error
	}{
		"Close":    {func(ctx context.Context, _ copycat.CopyCat, l *Log[int]) error { return l.Close(ctx) }, structures.ErrClosed},
		"Shutdown": {func(_ context.Context, cc copycat.CopyCat, _ *Log[int]) error { cc.Shutdown(); return nil }, structures.ErrClosed},
		"a chosen limit": {func(ctx context.Context, _ copycat.CopyCat, l *Log[int]) error {
			return l.SetRetention(ctx, Retention{MaxBytes: 100})
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, cluster *rig.Cluster) {
				l := openFull(ctx, t, cluster.Nodes[0])
				rig.Is(t, l.SetOffset(ctx, "c", Oldest), nil)
				add := func() (uint64, error) { return l.Append(ctx, 1) }
				first, second := rig.Go(add), rig.Go(add)
				time.Sleep(time.Second)
				rig.Is(t, c.end(ctx, cluster.Nodes[0], l), nil)
				rig.Is(t, rig.Err(first()), c.want)
				rig.Is(t, rig.Err(second()), c.want)
			})
		})
	}
}

// The appends would drop the consumer's first offset before it is stored.
func TestNewConsumerOfAFullLogMissesNothing(t *testing.T) {
	rig.Simulate(t, 2, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l, reader := openFull(ctx, t, c.Nodes[0]), rig.Must(Open[int](ctx, c.Nodes[1], "l"))(t)
		writing, stop := context.WithCancel(ctx)
		defer stop()
		var writers []func() (uint64, error)
		for range 3 {
			writers = append(writers, rig.Go(func() (offset uint64, err error) {
				for err == nil {
					offset, err = l.Append(writing, 1)
				}
				return offset, err
			}))
		}
		handled := 0
		err := reader.Consume(ctx, "c", func(context.Context, Event[int]) error {
			time.Sleep(100 * time.Millisecond)
			if handled++; handled == 3*smallLog {
				return errHandler
			}
			return nil
		})
		stop()
		rig.Is(t, err, errHandler)
		for _, wait := range writers {
			rig.Is(t, rig.Err(wait()), context.Canceled)
		}
	})
}

func TestMetricsShowLagAndLoss(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l := rig.Must(Open[int](ctx, c.Nodes[0], "l", WithRetention(Retention{MaxBytes: 3 * (EventOverhead + 1)})))(t)
		rig.Must(Open[int](ctx, c.Nodes[0], "l"))(t)
		rig.Must(l.Append(ctx, 1, 2, 3))(t)
		rig.Must(l.Append(ctx, 4, 5))(t)
		for name, offset := range map[string]uint64{"stuck": 1, "current": 6, "\xfe\"": 4, "\xff\"": 5} {
			rig.Is(t, l.SetOffset(ctx, name, offset), nil)
		}
		time.Sleep(10*time.Second + time.Second/2)
		expectSeries(t, metricsOf(t, c.Nodes[0]), "info{} 1", "eventlog_events{} 3", "eventlog_bytes{} 195",
			`consumer_lag_events{,consumer="stuck"} 3`, `consumer_lost_events{,consumer="stuck"} 2`, `consumer_lag_seconds{,consumer="stuck"} 10`,
			`consumer_lag_events{,consumer="current"} 0`, `consumer_lost_events{,consumer="current"} 0`, `consumer_lag_seconds{,consumer="current"} 0`,
			`consumer_lag_events{,consumer="?\""} 2`)
		rig.Equal(t, len(backlogs(c.Nodes[0])), 0)

		rig.Is(t, l.handle.Exclusive(func() {
			for i := range 2000 {
				l.machine.putConsumer(consumer{name: fmt.Sprint(i), offset: 6})
			}
		}), nil)
		metrics := metricsOf(t, c.Nodes[0])
		rig.Equal(t, strings.Count(metrics, "\ncopycat_structure_consumer_lost_events{"), 1000)
		expectSeries(t, metrics, `consumer_lost_events{,consumer="stuck"} 2`)
	})
}

// BenchmarkAppend has 256 callers on one node, with its disk syncs and snapshots.
func BenchmarkAppend(b *testing.B) {
	for _, consumers := range []int{0, 1} {
		b.Run(fmt.Sprint("consumers=", consumers), func(b *testing.B) {
			c := copycattest.StartCluster(b, 1, func(c *copycat.Config) { c.Logger = slog.New(slog.DiscardHandler) })
			l, event := rig.Must(Open[string](b.Context(), c.Nodes[0], "l"))(b), strings.Repeat("e", 128)
			for range consumers {
				go func() { _ = l.Consume(b.Context(), "c", func(context.Context, Event[string]) error { return nil }) }()
			}
			b.ReportAllocs()
			b.SetParallelism(max(1, 256/runtime.GOMAXPROCS(0)))
			b.ResetTimer()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if _, err := l.Append(b.Context(), event); err != nil {
						b.Error(err)
						return
					}
				}
			})
		})
	}
}
