package subscription

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
)

func newCredit(limit int64) *byteSemaphore { return &byteSemaphore{limit: limit} }

func TestSemaphoreTakes(t *testing.T) {
	t.Parallel()
	c := newCredit(10)
	if !c.tryAcquire(6) || !c.tryAcquire(4) || c.tryAcquire(1) || c.used.Load() != 10 {
		t.Fatalf("used %d", c.used.Load())
	}
	c.release(10)
	if !c.tryAcquire(50) { // larger than the window, but alone
		t.Fatal("what is larger than the window never goes")
	}
	if c.tryAcquire(1) || c.used.Load() != 50 {
		t.Fatalf("used %d", c.used.Load())
	}
	c.acquireNow(5)
	c.release(55)
	if c.used.Load() != 0 {
		t.Fatalf("used %d", c.used.Load())
	}
}

func TestSemaphoreWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, stop := newCredit(10), make(chan struct{})
		c.tryAcquire(10)
		got := make(chan bool, 1)
		go func() { got <- c.acquire(4, stop, nil) }()
		synctest.Wait()
		c.release(3) // not enough
		synctest.Wait()
		select {
		case <-got:
			t.Fatal("took what is not there")
		default:
		}
		c.release(1)
		if !<-got || c.used.Load() != 10 {
			t.Fatalf("used %d", c.used.Load())
		}
		go func() { got <- c.acquire(1, stop, nil) }()
		synctest.Wait()
		close(stop)
		if <-got || c.used.Load() != 10 {
			t.Fatalf("after stop: used %d", c.used.Load())
		}
	})
}

func TestSemaphoreBlocksWhileOverdrawn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, stop, free := newCredit(10), make(chan struct{}), make(chan struct{})
		c.acquireNow(30)
		go func() { c.awaitRoom(stop); close(free) }()
		synctest.Wait()
		c.release(19)
		synctest.Wait()
		select {
		case <-free:
			t.Fatal("let go while overdrawn")
		default:
		}
		c.release(1)
		<-free
		c.acquireNow(1)
		close(stop)
		c.awaitRoom(stop) // returns
	})
}

// Takers and givers in every order: no wake-up is lost, or the bubble would
// find everybody asleep; the bound holds; and nothing is left at the end.
func TestSemaphoreLosesNoWakeUp(t *testing.T) {
	t.Parallel()
	fixture.Seeds(t, 100, func(t *testing.T, rng *rand.Rand) {
		sizes, delays := make([]int64, 200), make([]time.Duration, 200)
		for i := range sizes {
			sizes[i], delays[i] = rng.Int64N(14)+1, time.Duration(rng.IntN(3))
		}
		synctest.Test(t, func(t *testing.T) {
			c := newCredit(10)
			var givers sync.WaitGroup
			for i, n := range sizes {
				if !c.acquire(n, nil, nil) {
					t.Fatal("stopped")
				}
				if used := c.used.Load(); used > 10 && used != n {
					t.Fatalf("used %d after %d was taken", used, n)
				}
				givers.Go(func() {
					time.Sleep(delays[i])
					c.release(n)
				})
			}
			givers.Wait()
			if c.used.Load() != 0 {
				t.Fatalf("used %d", c.used.Load())
			}
		})
	})
}

// The same with real threads, for the race detector.
func TestSemaphoreUnderLoad(t *testing.T) {
	t.Parallel()
	c := newCredit(100)
	stop := make(chan struct{})
	back := make(chan int64, 1000)
	var givers sync.WaitGroup
	for range 4 {
		givers.Go(func() {
			for n := range back {
				c.release(n)
			}
		})
	}
	rng := fixture.Seeded(1)
	for range 20_000 {
		n := rng.Int64N(60) + 1
		if rng.IntN(50) == 0 {
			c.acquireNow(n)
			back <- n
			c.awaitRoom(stop)
			continue
		}
		if !c.acquire(n, stop, nil) {
			t.Fatal("stopped")
		}
		back <- n
	}
	close(back)
	givers.Wait()
	if c.used.Load() != 0 {
		t.Fatalf("used %d", c.used.Load())
	}
}

// TestSemaphoreKeepsTheOrder: a large one that does not fit keeps nobody from taking what it
// leaves behind, and gets its turn though small ones never end.
func TestSemaphoreKeepsTheOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCredit(100)
		c.tryAcquire(90) // for good
		c.tryAcquire(10)
		large, small := make(chan struct{}), make(chan bool, 1)
		go c.acquire(50, nil, large)
		synctest.Wait()
		go func() { small <- c.acquire(10, nil, nil) }()
		synctest.Wait()
		c.release(10)
		close(large)
		if !<-small {
			t.Fatal("who stood behind one that has left got nothing")
		}

		c = newCredit(100)
		stop := make(chan struct{})
		var others sync.WaitGroup
		for i := range 10 {
			others.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				for !isClosed(stop) && c.acquire(10, stop, nil) {
					time.Sleep(10 * time.Millisecond)
					c.release(10)
				}
			})
		}
		time.Sleep(time.Second)
		began := time.Now()
		c.acquire(50, nil, nil)
		if took := time.Since(began); took > time.Second {
			t.Errorf("half of the window was waited for for %s", took)
		}
		close(stop)
		others.Wait()
	})
}
