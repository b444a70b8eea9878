//go:build system

package integration

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// hostLoad is what the nodes do beside a test's own structures.
type hostLoad struct {
	structures         int
	writeEvery         time.Duration
	slowClockThreshold int
}

var hostLoads = map[string]hostLoad{
	"idle":             {},
	"early quiescence": {structures: 70, writeEvery: 3 * time.Second},
	"slow clocks":      {structures: 6, writeEvery: 400 * time.Millisecond, slowClockThreshold: 1},
}

// underEachLoad runs a test on three distant sites, once for each of hostLoads. Only the first is no long test.
// Node 2 writes to the other structures, so the test must keep it running.
func underEachLoad(t *testing.T, test func(*testing.T, *virtual.Cluster)) {
	t.Parallel()
	for name, load := range hostLoads {
		t.Run(name, func(t *testing.T) {
			if load.structures > 0 {
				long.Only(t)
			}
			t.Parallel()
			wan := func(_ int, cfg *copycat.Config) { cfg.Profile = copycat.WAN }
			virtual.Run(t, virtual.Options{Nodes: 3, Configure: wan, SlowClockThreshold: load.slowClockThreshold}, func(t *testing.T, c *virtual.Cluster) {
				c.SetLatency(0, 1, 15*time.Millisecond)
				c.SetLatency(0, 2, 35*time.Millisecond)
				c.SetLatency(1, 2, 50*time.Millisecond)
				defer load.start(t, c.Node(2))()
				time.Sleep(10 * time.Second)
				test(t, c)
			})
		})
	}
}

func (load hostLoad) start(t *testing.T, cc copycat.CopyCat) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for i := range load.structures {
		writers.Go(func() {
			time.Sleep(time.Duration(i) * 50 * time.Millisecond)
			sub, err := numberLists.Subscribe(ctx, cc, copycat.NamedID(fmt.Sprint("load", i)))
			if err != nil {
				t.Error(err)
				return
			}
			for virtual.Sleep(ctx, load.writeEvery) {
				_, _ = sub.Propose(ctx, 0) // the test's faults may fail it
			}
		})
	}
	return func() {
		cancel()
		writers.Wait()
	}
}

// numberLists appends each change to a list.
var numberLists = copycat.TypedMachine[[]int, int, bool]{
	Apply: func(list *[]int, n int, _ copycat.Commit) bool {
		*list = append(*list, n)
		return true
	},
	Digest: func(list *[]int) []byte { return fmt.Append(nil, *list) },
}

// viewOf returns a subscription's state after a read barrier. The state must not change while the caller uses it.
func viewOf[S, C, R any](ctx context.Context, sub *copycat.Typed[S, C, R]) (state S, err error) {
	err = sub.View(ctx, copycat.Linearizable, func(s S) { state = s })
	return state, err
}
