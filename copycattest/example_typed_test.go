package copycattest_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestTypedMachineUnderRandomFaults(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		counter := copycat.TypedMachine[int, int, int]{
			Apply:  func(sum *int, n int, _ copycat.Commit) int { *sum += n; return *sum },
			Digest: func(sum *int) []byte { return fmt.Append(nil, *sum) },
		}
		var confirmed atomic.Int64
		c.InjectFaults(1, time.Minute, func(ctx context.Context, _ int, cc copycat.CopyCat) {
			visits, err := counter.Subscribe(ctx, cc, copycat.NamedID("visits")) // again after each restart
			for ; err == nil && ctx.Err() == nil; time.Sleep(time.Second) {
				if _, err := visits.Propose(ctx, 1); err == nil {
					confirmed.Add(1)
				}
			}
		})

		visits, err := counter.Subscribe(t.Context(), c.Node(0), copycat.NamedID("visits"))
		check(t, err)
		check(t, visits.View(t.Context(), copycat.Linearizable, func(sum int) {
			if sum == 0 || int64(sum) < confirmed.Load() {
				t.Errorf("%d visits, but %d were confirmed", sum, confirmed.Load())
			}
		}))
	})
}
