package publicapi

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/kv"
)

// sleepingSum adds durations, and takes that long for each.
var sleepingSum = copycat.TypedMachine[time.Duration, time.Duration, bool]{Apply: func(sum *time.Duration, d time.Duration, _ copycat.Commit) bool {
	time.Sleep(d)
	*sum += d
	return true
}}

func TestViewEndsWithItsContext(t *testing.T) {
	for name, c := range map[string]struct{ apply, view time.Duration }{
		"beside a long Apply": {apply: time.Minute},
		"beside a long View":  {apply: 1, view: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(ctx context.Context, t *testing.T, sim *copycattest.Simulation) {
				sum := rig.Must(sleepingSum.Subscribe(ctx, sim.Node(0), textID))(t)
				rig.Must(sum.Propose(ctx, 0))(t)
				viewed := rig.Go(func() (bool, error) {
					return true, sum.View(ctx, copycat.LocalRead, func(time.Duration) { time.Sleep(c.view) })
				})
				time.Sleep(time.Second)
				rig.Is(t, sum.Send(ctx, c.apply), nil)
				time.Sleep(time.Second)
				for _, level := range []copycat.ReadLevel{copycat.LocalRead, copycat.AtLeast(sum.Position()), copycat.Linearizable} {
					began := time.Now()
					err := sum.View(forASecond(t), level, func(time.Duration) { t.Error("a read has run beside Apply") })
					rig.Is(t, err, context.DeadlineExceeded)
					rig.Equal(t, time.Since(began), time.Second)
				}
				rig.Is(t, sum.View(ctx, copycat.LocalRead, func(sum time.Duration) { rig.Equal(t, sum, c.apply) }), nil)
				rig.Must(viewed())(t)
			})
		})
	}
}

// BenchmarkLocalRead measures the reads in which the lock of the copy weighs most, alone and beside a writer.
func BenchmarkLocalRead(b *testing.B) {
	ctx := b.Context()
	cc := copycattest.StartCluster(b, 1, func(c *copycat.Config) { c.Logger = slog.New(slog.DiscardHandler) }).Nodes[0]
	sum, err := sleepingSum.Subscribe(ctx, cc, textID)
	if err != nil {
		b.Fatal(err)
	}
	m, err := kv.Open[string](ctx, cc, "map")
	if err != nil {
		b.Fatal(err)
	}
	write := func() error {
		if _, err := sum.Propose(ctx, 0); err != nil {
			return err
		}
		return rig.Err(m.Put(ctx, "key", "value"))
	}
	if err := write(); err != nil {
		b.Fatal(err)
	}
	for name, read := range map[string]func() error{
		"Typed.View": func() error { return sum.View(ctx, copycat.LocalRead, func(time.Duration) {}) },
		"Map.Get":    func() error { return rig.Err(m.Get(ctx, "key", copycat.LocalRead)) },
		"Map.View":   func() error { return rig.Err(m.View(ctx, copycat.LocalRead)) },
	} {
		readAll := func(b *testing.B) {
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if err := read(); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		b.Run(name+"/alone", readAll)
		b.Run(name+"/writer", func(b *testing.B) {
			reading, stop := context.WithCancel(ctx)
			written := rig.Go(func() (_ bool, err error) {
				for err == nil && reading.Err() == nil {
					err = write()
				}
				return true, err
			})
			readAll(b)
			stop()
			if _, err := written(); err != nil {
				b.Error(err)
			}
		})
	}
}
