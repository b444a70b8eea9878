package virtual

import (
	"cmp"
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memnet"
)

// Run starts a cluster in a new bubble and calls test. Afterwards it shuts the nodes down, and fails the test if
// goroutines remain. It also fails a test that keeps virtual time from advancing.
func Run(t *testing.T, opt Options, test func(*testing.T, *Cluster)) {
	t.Helper()
	if opt.Nodes < 1 || opt.Nodes > MaxNodes {
		t.Fatalf("a simulation has 1 to %d nodes, not %d", MaxNodes, opt.Nodes)
	}
	run(t, opt, test)
}

func run(t *testing.T, opt Options, test func(*testing.T, *Cluster)) {
	t.Helper()
	if InBubble() {
		t.Fatal("a simulation makes its own testing/synctest bubble, and cannot run inside another one: call it directly from the test")
	}
	w := &watchdog{c: &Cluster{cuts: map[*cut]bool{}, nodeIDs: map[string]string{}, seed: opt.Seed, slowClockThreshold: opt.SlowClockThreshold, noLogCache: opt.NoLogCache}}
	if opt.Log == nil { // the logs follow the failure and the schedule, which they would otherwise bury
		tail := new(logTail)
		opt.Log = tail
		defer func() {
			if t.Failed() || testing.Verbose() {
				_, _ = io.WriteString(t.Output(), w.c.annotate(tail.String())) // a lost line fails no test
			}
		}()
	}
	var passed atomic.Bool
	ended := make(chan struct{})
	// A frozen bubble cannot be ended. It gets a goroutine of its own, so that the test can go on without it.
	go func() {
		defer close(ended)
		defer func() {
			if deadlock := recover(); deadlock != nil && !w.c.silent.Load() {
				t.Errorf("%v\n\n%s", deadlock, describe(w.leftovers()))
			}
		}()
		synctest.Test(t, func(t *testing.T) {
			w.test.Store(new(self()))
			w.c.begin(t, opt, w.leftovers)
			test(t, w.c)
		})
		passed.Store(true)
	}()
	if err := w.watch(ended, cmp.Or(opt.Tick, time.Second)); err != nil {
		t.Error(err)
	}
	if w.c.silent.Store(true); !passed.Load() {
		t.Fatal(w.c.describeSchedule())
	}
}

// leftovers returns the bubble's goroutines, apart from those of package testing.
func (w *watchdog) leftovers() []goroutine {
	test := w.test.Load()
	if test == nil {
		return nil
	}
	return slices.DeleteFunc(inBubble(test.bubble), func(g goroutine) bool {
		return g.id == test.id || strings.Contains(g.stack, "\ntesting.testingSynctestTest(") || strings.Contains(g.stack, "\ntesting/synctest.")
	})
}

func (c *Cluster) begin(t *testing.T, opt Options, leftovers func() []goroutine) {
	c.mu.Lock()
	c.t, c.Net, c.began, c.log = t, memnet.NewSeeded(cmp.Or(opt.Seed, rand.Uint64())), time.Now(), opt.Log
	c.mu.Unlock()
	beating, stopBeating := context.WithCancel(context.Background())
	go func() {
		for c.beat(); Sleep(beating, pulseInterval); {
			c.beat()
		}
	}()
	t.Cleanup(func() {
		c.end()
		stopBeating()
		// memberlist's last probes outlive Shutdown, and the test's own goroutines may be asleep.
		for _, patience := range []time.Duration{2 * time.Minute, time.Hour} {
			if time.Sleep(patience); len(leftovers()) == 0 {
				break
			}
		}
	})
	c.found(opt)
}

// end shuts all nodes down at once.
func (c *Cluster) end() {
	c.changeCuts(func() { clear(c.cuts) })
	for i := range c.Len() {
		c.SetDiskFault(i, nil)
		c.disk(i).setSpeed(0)
		if p := c.Process(i); p != nil {
			c.tasks.Go(func() { c.shutDown(p) })
		}
	}
	c.tasks.Wait()
	for i := range c.Len() {
		c.Net.Crash(c.address(i))
	}
}
