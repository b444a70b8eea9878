package publicapi

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// idleFor lets virtual time pass.
func idleFor(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestQuiescedSubscriptionsHaveNoGoroutines(t *testing.T) {
	long.Medium(t)
	inVirtualCluster(t, 0, func(t *testing.T, c virtualCluster) {
		const subscribers = 40
		idleFor(time.Minute)
		before := runtime.NumGoroutine()
		counters := make([]nodetest.Counter, subscribers)
		var sub *copycat.Subscription
		for i := range counters {
			sub = c.subscribe(i%3, &counters[i])
		}
		for want := uint64(1); want <= 3; want++ {
			if _, err := sub.Propose(t.Context(), []byte{1}); err != nil {
				t.Fatal(err)
			}
			idleFor(time.Minute)
			for i := range counters {
				if got := counters[i].Value(); got != want {
					t.Fatalf("subscriber %d counts %d, want %d", i, got, want)
				}
			}
			if added := runtime.NumGoroutine() - before; added > subscribers/4 {
				t.Fatalf("%d idle subscriptions keep %d goroutines", subscribers, added)
			}
		}
		c.expect(sub.Unsubscribe(c.ctx()), nil)
	})
}
