package whole

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/value"
)

// costlyWorkloads are chosen by no seed. -whole.with adds them.
var costlyWorkloads = []workload{{name: "many", begin: manyWorkload}, {name: "bulk", begin: bulkWorkload}}

// manyCounters is a little more than the number of groups from which a node quiesces them early.
const manyCounters = 70

// manyWorkload has every process add to each of many counters now and then.
func manyWorkload(*world) (program, audit func(*client)) {
	each := func(c *client, f func(c *client, name string)) {
		var all sync.WaitGroup
		for i := range manyCounters {
			name := fmt.Sprint("many ", i)
			own := c.client(c.ctx, c.p, name)
			own.operator = c.operator
			all.Go(func() { f(own, name) })
		}
		all.Wait()
	}
	write := func(c *client, name string) {
		use(c, openCounter(c, name), func(c *client, h *value.Counter) {
			if c.pause(second, 6*second) {
				addOne(c, name, h)
			}
		})
	}
	check := func(c *client, name string) {
		inspect(c, openCounter(c, name), func(h *value.Counter) {
			floor := c.floor(name)
			if n, err := call(c, "get", func(ctx context.Context) (int64, error) { return h.Get(ctx) }); err == nil {
				c.counted(name, floor, n)
			}
		})
	}
	return func(c *client) { each(c, write) }, func(c *client) { each(c, check) }
}

func TestManyGroups(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	run(t, fixedPlan(1, 3, 15*second, "many", "isolate", "crash"))
}
