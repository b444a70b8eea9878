package copycattest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/node"
)

func TestShutdownLetsAStructureGetItsVoters(t *testing.T) {
	var configs []*copycat.Config
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		addCapped(t, c.Node(0), 100, 1)
		for i := 1; i < 3; i++ {
			c.Wipe(i)
			configs[i].NonVoting = false
			c.Start(i)
			addCapped(t, c.Node(i), 100, 1)
		}
		c.Stop(0)
		if _, sum := addCapped(t, c.Node(1), 100, 1); sum != 4 {
			t.Errorf("the sum is %d", sum)
		}
	}, func(cfg *copycat.Config) { cfg.NonVoting, configs = len(configs) > 0, append(configs, cfg) })
}

func TestShutdownAwaitsNoStoppedNode(t *testing.T) {
	var configs []*copycat.Config
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		addCapped(t, c.Node(0), 100, 1)
		for i := 1; i < 3; i++ {
			c.Wipe(i)
			configs[i].NonVoting = false
			c.Start(i)
		}
		began := time.Now()
		for i := range 3 {
			c.Stop(2 - i)
		}
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the nodes took %v to stop", took)
		}
	}, func(cfg *copycat.Config) { cfg.NonVoting, configs = len(configs) > 0, append(configs, cfg) })
}

func TestRestartReportsNoLeaderChange(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		addCapped(t, c.Node(0), 100, 1)
		check(t, c.Node(0).WaitHealthy(within(t, time.Minute)))
		c.Kill(0)
		addCapped(t, c.Node(1), 100, 1)
		time.Sleep(10 * time.Second)
		restartedAt := time.Now()
		c.Start(0)
		time.Sleep(3 * time.Second)
		for _, e := range got(got(node.Of(c.Node(0)))(t).Survey())(t).Peers {
			for _, listed := range e.Report.Events {
				if strings.HasPrefix(listed.Kind, "leader") && !listed.At.Before(restartedAt) {
					t.Errorf("the status page lists %+v", listed)
				}
			}
		}
	})
}

func TestLimitCommitEndsTheWaitForAQuorum(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		sub, _ := addCapped(t, c.Node(0), 100, 1)
		check(t, c.Node(0).WaitHealthy(within(t, time.Minute)))
		c.Crash(1)
		c.Crash(2)
		began := time.Now()
		_, err := sub.Propose(copycat.LimitCommit(t.Context(), time.Second), 1)
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, copycat.ErrOutcomeUnknown) || time.Since(began) != time.Second {
			t.Errorf("after %v, Propose returns %v", time.Since(began), err)
		}
	})
}
