package main

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
)

func TestRunsGoOnAfterTheLeaderIsKilled(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		type started struct {
			node int
			run  int64
		}
		ctx, stop := context.WithCancel(t.Context())
		runs := make(chan started, 100)
		var servers sync.WaitGroup
		for node := range 3 {
			servers.Go(func() {
				err := serve(ctx, c.Node(node), "api", func(run int64) { runs <- started{node, run} })
				if !errors.Is(err, context.Canceled) && !errors.Is(err, copycat.ErrClosed) {
					t.Errorf("node %d: %v", node, err)
				}
			})
		}
		defer servers.Wait()
		defer stop()
		for want := int64(1); want <= 10; want++ {
			began, got := time.Now(), <-runs
			if got.run != want || want > 1 && time.Since(began) > 1500*time.Millisecond {
				t.Fatalf("run %d starts after %v, want run %d", got.run, time.Since(began), want)
			}
			if want == 5 {
				c.Kill(got.node)
			}
		}
	})
}
