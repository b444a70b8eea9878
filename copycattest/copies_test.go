package copycattest_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// faulty is a counter whose snapshots are empty. It may have further bugs.
type faulty struct {
	panics, diverges bool
	node             int
	count            atomic.Int64
	captures         *atomic.Int64
}

func (f *faulty) Apply(_ uint64, changes [][]byte) []any {
	if f.count.Add(int64(len(changes))) > 2 && f.panics {
		panic("out of order")
	}
	return nil
}

func (f *faulty) Capture() (func(io.Writer) error, error) {
	if f.captures != nil && f.count.Load() > 0 {
		f.captures.Add(1)
	}
	return func(io.Writer) error { return nil }, nil
}

func (f *faulty) Restore(io.Reader) error { return nil }

func (f *faulty) StateDigest() []byte { return fmt.Append(nil, f.diverges && f.node == 1) }

// work subscribes a copy of f, again whenever that ends, and proposes twice a second.
func (f *faulty) work(ctx context.Context, node int, cc copycat.CopyCat) {
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		own := &faulty{panics: f.panics, diverges: f.diverges, node: node, captures: f.captures}
		sub, err := copycat.SubscribeWith(ctx, cc, copycat.NamedID("faulty"), own)
		for ; err == nil; time.Sleep(time.Second / 2) {
			_, err = sub.Propose(ctx, []byte("+"))
		}
	}
}

func underFaults(f *faulty) func(*testing.T) {
	return func(t *testing.T) {
		copycattest.Simulate(t, 3, func(_ *testing.T, c *copycattest.Simulation) { c.InjectFaults(2, 15*time.Second, f.work) })
	}
}

// checkLayout checks that a failed test prints its failure, then the schedule, then logs that name their node once.
func checkLayout(t *testing.T, out string) {
	t.Helper()
	before, logs, _ := strings.Cut(out, "the nodes' logs")
	if strings.Contains(before, "level=") || strings.Contains(logs, "fault schedule") {
		t.Errorf("the logs come before the failure or the schedule:\n%s", out)
	}
	for line := range strings.Lines(logs) {
		if strings.Contains(line, "level=") && (strings.Count(line, " node=") != 1 || !strings.Contains(line, `node="node `)) {
			t.Errorf("the line does not name its node once: %s", line)
		}
	}
}

func TestInjectedFaultsTakeSnapshots(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for entries, want := range map[uint64]bool{0: true, 100_000: false} {
		f := &faulty{captures: new(atomic.Int64)}
		var provided atomic.Int64
		copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
			propose, commits, _, consume, err := c.Node(0).SubscribeToDataStructure(copycat.NamedID("older"), func() ([]byte, error) {
				provided.Add(1)
				return []byte("state"), nil
			})
			check(t, err)
			go func() {
				for change := range commits {
					if change == nil {
						_, _ = consume() // it fails once the node has crashed
					}
				}
			}()
			propose <- []byte("change")
			time.Sleep(time.Minute)
			provided.Store(0)
			c.InjectFaults(2, 8*time.Second, f.work)
		}, func(cfg *copycat.Config) { cfg.SnapshotEntries = entries })
		if f.captures.Load() > 0 != want || provided.Load() > 0 != want {
			t.Errorf("SnapshotEntries %d: %d snapshots of a state machine, and %d on channels", entries, f.captures.Load(), provided.Load())
		}
	}
}

func TestFailuresWithoutInjectedFaultsPass(t *testing.T) {
	t.Parallel()
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		sub, err := copycat.SubscribeWith(t.Context(), c.Node(0), copycat.NamedID("faulty"), &faulty{panics: true})
		check(t, err)
		for err == nil {
			_, err = sub.Propose(t.Context(), []byte("+"))
		}
		if !strings.Contains(err.Error(), "out of order") {
			t.Errorf("the proposal ended with %v", err)
		}
	})
}
