package copycattest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

// add opens the counter on a node, and expects a sum.
func add(t *testing.T, cc copycat.CopyCat, want int64) *value.Counter {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	counter, err := value.OpenCounter(ctx, cc, "counter")
	check(t, err)
	if n, err := counter.Add(ctx, 1); err != nil || n != want {
		t.Fatalf("the sum is %d, want %d: %v", n, want, err)
	}
	return counter
}

func TestSimulatedNodesComeBack(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		copycattest.Simulate(t, nodes, func(t *testing.T, c *copycattest.Simulation) {
			sum := int64(1)
			counter := add(t, c.Node(0), sum)
			for _, end := range []func(int){c.Crash, c.Stop, func(i int) { c.Node(i).Shutdown() }} {
				for i := range nodes {
					end(i)
				}
				if _, err := counter.Add(t.Context(), 1); err == nil {
					t.Fatal("a node that is down has committed a change")
				}
				for i := range nodes {
					c.Start(i)
					time.Sleep(5 * time.Second)
				}
				sum++
				counter = add(t, c.Node(nodes-1), sum)
			}
		})
	}
}

func TestWipedNodeJoinsAgain(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		add(t, c.Node(0), 1)
		before := c.Node(0).Status()
		c.Wipe(0)
		if after := c.Start(0).Status(); after.NodeID == before.NodeID || after.ClusterID != before.ClusterID {
			t.Fatalf("node %s of %s came back as %s of %s", before.NodeID, before.ClusterID, after.NodeID, after.ClusterID)
		}
		add(t, c.Node(0), 2)
	}, func(cfg *copycat.Config) { cfg.ClusterKey = []byte("sixteen byte key") })
}

func TestLatencyAndSlowDisksDelayCommits(t *testing.T) {
	t.Parallel()
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		counter := add(t, c.Node(0), 1)
		expect := func(least, most time.Duration) {
			t.Helper()
			began := time.Now()
			_, err := counter.Add(t.Context(), 1)
			if took := time.Since(began); err != nil || took < least || took > most {
				t.Fatalf("a commit took %v, want %v to %v: %v", took, least, most, err)
			}
		}
		expect(time.Millisecond, 10*time.Millisecond)
		for _, d := range []time.Duration{200 * time.Millisecond, 0} {
			for i := range 3 {
				c.SlowDisk(i, d)
			}
			expect(d, 3*d+10*time.Millisecond)
		}
		c.SetLatency(0, 1, 15*time.Millisecond)
		c.SetLatency(0, 2, 15*time.Millisecond)
		expect(30*time.Millisecond, 70*time.Millisecond)
	})
}

func TestFullDiskRefusesWritesUntilItIsFreed(t *testing.T) {
	t.Parallel()
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		m, err := kv.Open[string](t.Context(), c.Node(0), "blobs")
		check(t, err)
		c.FillDisk(0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for i := 0; err == nil && i < 100; i++ {
			_, err = m.Put(ctx, fmt.Sprint(i), strings.Repeat("x", 100<<10))
		}
		if !errors.Is(err, copycat.ErrDiskFull) {
			t.Fatalf("got %v, want ErrDiskFull", err)
		}
		time.Sleep(3 * time.Second)
		if !slices.ContainsFunc(c.Node(0).Status().Conditions, func(c copycat.Condition) bool { return c.Kind == copycat.ConditionDiskFull }) {
			t.Errorf("conditions: %v", c.Node(0).Status().Conditions)
		}
		c.FreeDisk(0)
		time.Sleep(time.Minute)
		_, err = m.Put(t.Context(), "last", "fits")
		check(t, err)
	})
}

// Simulate fails a test that leaves a goroutine behind.
func TestSimulateCleansUp(t *testing.T) {
	t.Parallel()
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx := context.Background()
		store, err := sharded.Open[int](ctx, c.Node(0), "store", sharded.WithShards(2))
		check(t, err)
		_, err = store.Watch(ctx, "", "")
		check(t, err)
		l, err := lock.Open(ctx, c.Node(1), "lock")
		check(t, err)
		_, err = l.Lock(ctx)
		check(t, err)
		q, err := queue.Open[int](ctx, c.Node(2), "queue")
		check(t, err)
		go func() { _, _ = q.Take(ctx) }()
		propose, _, _, _, err := c.Node(2).SubscribeToDataStructure(copycat.NamedID("unread"), func() ([]byte, error) { return nil, nil })
		check(t, err)
		for range 100 {
			propose <- []byte("change")
		}
		c.Isolate(0)
		c.SlowDisk(1, 24*time.Hour)
		c.Crash(2)
		time.Sleep(10 * time.Second)
	})
}

const mistakeVariable = "COPYCATTEST_MISTAKE"

// mistakes are tests that must fail, with the text that they must print.
var mistakes = map[string]struct {
	test func(*testing.T)
	want []string
}{
	"mutex": {impatiently(func(*testing.T, *virtual.Cluster) {
		var mu sync.Mutex
		for range 2 {
			go func() { mu.Lock(); defer mu.Unlock(); time.Sleep(time.Second) }()
		}
		time.Sleep(time.Minute)
	}), []string{"virtual time is blocked", "waits for a mutex", "simulate_test.go"}},
	"socket": {impatiently(func(t *testing.T, _ *virtual.Cluster) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		_, _ = l.Accept()
	}), []string{"waits for real I/O", "simulate_test.go"}},
	"outside": {func(outer *testing.T) {
		done := outer.Context().Done()
		impatiently(func(*testing.T, *virtual.Cluster) { <-done })(outer)
	}, []string{"from outside the simulation"}},
	"loop": {impatiently(func(t *testing.T, _ *virtual.Cluster) {
		for t.Context().Err() == nil {
			continue
		}
	}), []string{"keeps running without waiting"}},
	"leak": {func(t *testing.T) {
		copycattest.Simulate(t, 1, func(*testing.T, *copycattest.Simulation) { go func() { <-make(chan int) }() })
	}, []string{"blocked goroutines remain", "simulate_test.go"}},
	"schedule": {func(t *testing.T) {
		copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
			c.InjectFaults(7, 10*time.Second, nil)
			c.Crash(0)
			c.Node(1)
		})
	}, []string{"no node 1 among 1", "fault schedule", "seed 7", "crash node 0"}},
	"panic":           {underFaults(&faulty{panics: true}), []string{"a state machine on node ", "has failed", "out of order"}},
	"divergence":      {underFaults(&faulty{diverges: true}), []string{"copies have diverged", `("node `}},
	"merging restore": {guidesRecipe(restoreMerges, 1, 2, 3), []string{"copies have diverged"}},
	"lazy capture":    {guidesRecipe(captureDoesNotCopy, 1, 2, 3), []string{"copies have diverged"}},
	"real cluster": {func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { copycattest.StartCluster(t, 1) })
	}, []string{"StartCluster uses real sockets", "Simulate"}},
	"nested": {func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { copycattest.Simulate(t, 1, nil) })
	}, []string{"cannot run inside another"}},
}

func impatiently(test func(*testing.T, *virtual.Cluster)) func(*testing.T) {
	return func(t *testing.T) { virtual.Run(t, virtual.Options{Nodes: 1, Tick: 30 * time.Millisecond}, test) }
}

func TestMistakesAreNamed(t *testing.T) {
	long.Medium(t)
	if name := os.Getenv(mistakeVariable); name != "" {
		mistakes[name].test(t)
		return
	}
	t.Parallel()
	for name, mistake := range mistakes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command(os.Args[0], "-test.run=^TestMistakesAreNamed$", "-test.timeout=2m")
			cmd.Env = append(os.Environ(), mistakeVariable+"="+name)
			out, _ := cmd.CombinedOutput()
			if code := cmd.ProcessState.ExitCode(); code != 1 { // a panic or a timeout gives 2
				t.Fatalf("exit code %d:\n%s", code, out)
			}
			for _, want := range mistake.want {
				if !strings.Contains(string(out), want) {
					t.Errorf("no %q in:\n%s", want, out)
				}
			}
			checkLayout(t, string(out))
		})
	}
}
