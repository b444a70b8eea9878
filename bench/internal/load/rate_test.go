//go:build system

package load

import (
	"testing"
	"testing/synctest"
	"time"
)

// Proposals come at the rate that was asked for, over all lanes together, and evenly.
func TestRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := testPlan()
		p.Rate, p.Structures, p.Seconds, p.Warmup = 3000, 3, 2, 1
		o := run(t, p, nil)
		if o.Errors() != 0 || o.Ops < 5999 || o.Ops > 6001 {
			t.Errorf("%d operations in two seconds, of 6000: %+v", o.Ops, o)
		}
		if o.Slowest > 0 {
			t.Errorf("%s in a system that takes no time", o.Slowest)
		}
	})
}

// A system that stands still while proposals are due is charged for all of them,
// and not only for the one that it stood still with.
func TestRateCountsWhatWasHeldBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := testPlan()
		p.Rate, p.Structures, p.Outstanding, p.Seconds, p.Warmup = 1000, 1, 1, 2, 0
		applied := 0
		o := run(t, p, func(node int, payload []byte) [][]byte {
			if applied++; applied == p.Nodes*500 {
				time.Sleep(time.Second)
			}
			return [][]byte{payload}
		})
		if o.Errors() != 0 || o.Ops < 1999 || o.Ops > 2001 {
			t.Errorf("%d operations of 2000: %+v", o.Ops, o)
		}
		if late := time.Duration(o.Latency.ValueAtQuantile(75)); late < 450*time.Millisecond {
			t.Errorf("half of them were due while it stood still, and the third quartile is %s", late)
		}
	})
}

// A stall that the window ends in holds back what was due in it, which is sent and
// counted when the stall is over: it vanished from the latencies once.
func TestRateCountsWhatIsHeldBackAtTheEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := testPlan()
		p.Rate, p.Structures, p.Outstanding, p.Seconds, p.Warmup = 1000, 1, 1, 2, 0
		applied := 0
		o := run(t, p, func(node int, payload []byte) [][]byte {
			if applied++; applied == p.Nodes*1500 {
				time.Sleep(time.Second)
			}
			return [][]byte{payload}
		})
		if n := o.Latency.TotalCount(); o.Errors() != 0 || n < 1999 || n > 2001 {
			t.Errorf("%d latencies of 2000 proposals that were due: %+v", n, o)
		}
		if late := time.Duration(o.Latency.ValueAtQuantile(80)); late < 500*time.Millisecond {
			t.Errorf("a quarter of them were due while it stood still, and the 80th percentile is %s", late)
		}
	})
}

// Twice as much is due as the system has taken in the warm-up. It takes as much as before, and what it
// does take waits for its window, and the proposer's patience, and no longer as time goes on.
func TestOverload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := testPlan()
		p.Overload, p.Structures, p.Outstanding, p.Seconds, p.Warmup = 2, 1, 16, 10, 2
		o := run(t, p, func(node int, payload []byte) [][]byte {
			if node == 0 {
				time.Sleep(time.Millisecond) // virtual: what the system takes for an operation
			}
			return [][]byte{payload}
		})
		if o.Errors()+o.Warnings != 0 || o.Ops < 9900 || o.Ops > 10100 || o.Offered < 1980 || o.Offered > 2020 {
			t.Errorf("%d operations in 10 s, of 1,000 a second; %.0f a second offered: %+v", o.Ops, o.Offered, o)
		}
		if window := 16 * time.Millisecond; o.Slowest <= window || o.Slowest > window+Patience {
			t.Errorf("the slowest took %s", o.Slowest)
		}
	})
}

// A system that is slow only while it warms up is not overloaded, and the outcome says so.
func TestOverloadThatIsNone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := testPlan()
		p.Overload, p.Structures, p.Outstanding, p.Seconds, p.Warmup = 2, 1, 16, 10, 2
		warm := time.Now().Add(2 * time.Second)
		o := run(t, p, func(_ int, payload []byte) [][]byte {
			if time.Now().Before(warm) {
				time.Sleep(time.Millisecond) // virtual: what the system takes for an operation
			}
			return [][]byte{payload}
		})
		if o.Warnings != 1 || o.FirstError == nil {
			t.Errorf("%+v", o)
		}
	})
}
