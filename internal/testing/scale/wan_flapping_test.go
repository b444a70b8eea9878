//go:build system

package scale

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestPreferredSiteIsHeldBackOnlyWhileItFlaps(t *testing.T) {
	long.Only(t)
	simulateWAN(t, 1, continent, nil, func(w wan) {
		_, err := w.Node(home).AllocateNewDataStructure(copycat.WithPreferredDataCenter("home"))
		check(w.t, err)
		time.Sleep(10 * time.Second)
		restart := func() {
			w.Stop(home)
			time.Sleep(5 * time.Second)
			check(w.t, w.Start(home))
		}
		outage := func() {
			defer w.Isolate(home)()
			time.Sleep(5 * time.Second)
		}
		for i, c := range []struct {
			event func()
			leads int
		}{{restart, 1}, {restart, 1}, {outage, 1}, {outage, 0}, {func() { time.Sleep(5 * time.Minute) }, 1}} {
			c.event()
			if time.Sleep(time.Minute); w.leads(home) != c.leads {
				w.t.Fatalf("after event %d, the preferred site leads %d structures", i, w.leads(home))
			}
		}
	})
}
