package main

import (
	"context"
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

func TestRestartedServerCountsOn(t *testing.T) {
	args := []string{"-dir", t.TempDir(), "-port", "0", "-gossip-port", "0"}
	var runs []int64
	for range 2 {
		ctx, stop := context.WithCancel(t.Context())
		err := runServer(ctx, args, func(run int64) { runs = append(runs, run); stop() })
		if stop(); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
	}
	if len(runs) != 2 || runs[1] <= runs[0] {
		t.Errorf("the runs are %v", runs)
	}
}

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
