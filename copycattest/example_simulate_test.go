package copycattest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/value"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestBalanceSurvivesAPartitionAndACrash(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		m, err := kv.Open[int](t.Context(), c.Node(0), "accounts")
		check(t, err)
		_, err = m.Put(t.Context(), "alice", 10)
		check(t, err)

		c.Isolate(0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // virtual
		defer cancel()
		if _, err := m.Get(ctx, "alice"); err == nil {
			t.Error("a linearizable read succeeded without a quorum")
		}
		c.Heal()

		c.Crash(1) // loses what was not synced
		c.Start(1) // c.Node(1) is now the new process
		m, err = kv.Open[int](t.Context(), c.Node(1), "accounts")
		check(t, err)
		if e, err := m.Get(t.Context(), "alice"); err != nil || e.Value != 10 {
			t.Errorf("alice has %v: %v", e.Value, err)
		}
	})
}

func TestCounterUnderRandomFaults(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		var confirmed atomic.Int64
		c.InjectFaults(1, 2*time.Minute, func(ctx context.Context, node int, cc copycat.CopyCat) {
			visits, err := value.OpenCounter(ctx, cc, "visits") // again after each restart
			for ; err == nil && ctx.Err() == nil; time.Sleep(time.Second) {
				if _, err := visits.Add(ctx, 1); err == nil {
					confirmed.Add(1)
				}
			}
		})
		visits, err := value.OpenCounter(t.Context(), c.Node(0), "visits")
		check(t, err)
		if n, err := visits.Get(t.Context()); err != nil || n < confirmed.Load() || n == 0 {
			t.Errorf("%d visits, but %d were confirmed: %v", n, confirmed.Load(), err)
		}
	})
}

func TestOrderSurvivesTheLossOfThePrimarySite(t *testing.T) {
	sites := map[string]string{"dc1": "oslo", "dc2": "oslo", "dc3": "rome", "dc4": "rome"}
	copycattest.Simulate(t, 4, func(t *testing.T, c *copycattest.Simulation) {
		ctx := t.Context()
		check(t, copycat.SetPrimaryDataCenter(ctx, c.Node(0), "oslo"))
		orders, err := kv.Open[int](ctx, c.Node(0), "orders")
		check(t, err)
		_, err = orders.Put(ctx, "tea", 2)
		check(t, err)
		check(t, copycat.AwaitStandby(ctx, c.Node(0), copycat.NamedID("orders")))

		c.Crash(0)
		c.Crash(1)
		_, err = copycat.Promote(ctx, c.Node(2), copycat.PromoteOptions{})
		check(t, err)

		orders, err = kv.Open[int](ctx, c.Node(3), "orders")
		check(t, err)
		if e, err := orders.Get(ctx, "tea"); err != nil || e.Value != 2 {
			t.Errorf("the order is %v: %v", e.Value, err)
		}
	}, func(cfg *copycat.Config) { cfg.DataCenter = sites[cfg.DataCenter] })
}

func TestRestartWithAnotherConfiguration(t *testing.T) {
	var configs []*copycat.Config // by node
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		c.Stop(2)
		configs[2].DataCenter = "oslo"
		if dc := c.Start(2).Status().DataCenter; dc != "oslo" {
			t.Errorf("node 2 runs in %s", dc)
		}
	}, func(cfg *copycat.Config) { configs = append(configs, cfg) })
}
