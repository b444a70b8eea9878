//go:build system

package integration

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
)

type benchOrder struct {
	Account string
	Amount  int
	Tags    []string
}

// BenchmarkTypedMachine measures changes whose fields are all known.
func BenchmarkTypedMachine(b *testing.B) {
	machine := copycat.TypedMachine[map[string]int, benchOrder, int]{
		Initial: func() map[string]int { return map[string]int{} },
		Apply:   func(s *map[string]int, o benchOrder, _ copycat.Commit) int { (*s)[o.Account] += o.Amount; return 0 },
	}
	cc := copycattest.StartCluster(b, 1, func(cfg *copycat.Config) { cfg.SnapshotEntries, cfg.SnapshotBytes = 1<<40, 1<<40 }).Nodes[0]
	check := func(b *testing.B, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	subscribe := func(b *testing.B) *copycat.Typed[map[string]int, benchOrder, int] {
		typed, err := machine.Subscribe(b.Context(), cc, copycat.NamedID(b.Name()))
		check(b, err)
		check(b, typed.ReadBarrier(b.Context()))
		return typed
	}
	order := func(i int) benchOrder { return benchOrder{fmt.Sprint("account-", i%1000), i, []string{"web", "gift"}} }
	b.Run("Propose", func(b *testing.B) {
		typed := subscribe(b)
		for i := 0; b.Loop(); i++ {
			_, err := typed.Propose(b.Context(), order(i))
			check(b, err)
		}
	})
	b.Run("callers=256", func(b *testing.B) {
		typed, ctx := subscribe(b), b.Context()
		b.SetParallelism(max(1, 256/runtime.GOMAXPROCS(0)))
		b.ResetTimer()
		b.RunParallel(func(pb *testing.PB) {
			for i := 0; pb.Next(); i++ {
				if _, err := typed.Propose(ctx, order(i)); err != nil {
					b.Error(err)
					return
				}
			}
		})
	})
	b.Run("Replay100k", func(b *testing.B) {
		writer := subscribe(b)
		for i := range 100_000 {
			check(b, writer.Send(b.Context(), order(i)))
		}
		_, err := writer.Propose(b.Context(), order(0))
		check(b, err)
		for b.Loop() {
			typed := subscribe(b)
			b.StopTimer()
			check(b, typed.Unsubscribe(b.Context()))
			b.StartTimer()
		}
	})
}
