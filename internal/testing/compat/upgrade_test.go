//go:build system

package compat

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/upgrade"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/released"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
)

const (
	// build is the level that this build advertises, and current the one to which its upgrade becomes final.
	build   = raftgroup.FeatureLevel
	current = upgrade.LastGated
	// earlier is the last level before the automatic raises that these tests set off. Package eventlog tests that to level 7.
	earlier = consumerLevel - 1
	// consumerLevel is what an event log's consumers and a shard's idempotency keys need.
	consumerLevel = 6
	// keepAliveLevel is what KeepAlive needs. Release 0.13 is final at that level.
	keepAliveLevel = 3
	// settle is enough for a change to reach all nodes, and for their answer to do so.
	settle = 5 * time.Second
)

// cluster was founded by an earlier release.
type cluster struct {
	*virtual.Cluster
	t *testing.T

	mu  sync.Mutex
	log bytes.Buffer
}

func (c *cluster) Write(line []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(line)
}

func (c *cluster) logged(text string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Count(c.log.String(), text)
}

func run(t *testing.T, nodes int, test func(*testing.T, *cluster)) { runFrom(t, earlier, nodes, test) }

// runFrom has a release of some feature level found the cluster.
func runFrom(t *testing.T, level uint32, nodes int, test func(*testing.T, *cluster)) {
	t.Parallel()
	c := new(cluster)
	opt := virtual.Options{Nodes: nodes, LevelsBehind: build - level, Log: io.MultiWriter(c, t.Output()), Configure: func(i int, cfg *copycat.Config) { cfg.NonVoting = i > 2 }}
	virtual.Run(t, opt, func(t *testing.T, v *virtual.Cluster) {
		c.Cluster, c.t = v, t
		test(t, c)
	})
}

func (c *cluster) restartAt(level uint32, nodes ...int) {
	for _, i := range nodes {
		c.Stop(i)
		c.SetLevel(i, level)
		rig.Is(c.t, c.Start(i), nil)
		time.Sleep(settle)
	}
}

// pass moves the time of day on all machines.
func (c *cluster) pass(d time.Duration) {
	for i := range c.Len() {
		c.StepClock(i, d)
	}
	time.Sleep(settle)
}

func (c *cluster) expectFinal(level uint32) {
	c.t.Helper()
	for _, p := range c.Running() {
		if u := p.Node.Status().Upgrade; u.FinalLevel != level {
			c.t.Fatalf("%s: %+v, want final level %d", p.Name, u, level)
		}
	}
}

func (c *cluster) survey(i int) clusterstatus.Cluster {
	ctx, target := c.Operator(c.t.Context(), i)
	return rig.Must(nodestatus.GetCluster.Call(ctx, target, struct{}{}))(c.t)
}

func (c *cluster) expectText(got string, parts ...string) {
	c.t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			c.t.Errorf("%q lacks %q", got, part)
		}
	}
}

func (c *cluster) expectRefusal(on int, nodeID string) {
	c.t.Helper()
	err := copycat.FinalizeUpgrade(c.t.Context(), c.Node(on))
	rig.Is(c.t, err, copycat.ErrUpgradeRequired)
	c.expectText(err.Error(), nodeID)
}

// keepAlive keeps a lease of the map "m" alive for a while, and returns the map's level.
func keepAlive(t *testing.T, cc copycat.CopyCat) uint32 {
	m := rig.Must(kv.Open[int](t.Context(), cc, "m"))(t)
	lease := rig.Must(m.Grant(t.Context(), 2*time.Second))(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	rig.Is(t, lease.KeepAlive(ctx), context.DeadlineExceeded)
	s, _ := cc.DataStructureStatus(copycat.NamedID("m"))
	rig.Is(t, m.Close(t.Context()), nil)
	return s.FeatureLevel
}

// raisesLog stores the offset of a consumer, and reports whether that has raised its event log.
func raisesLog(t *testing.T, cc copycat.CopyCat) bool {
	l := rig.Must(eventlog.Open[int](t.Context(), cc, "l"))(t)
	rig.Is(t, l.SetOffset(t.Context(), "c", eventlog.Oldest), nil)
	time.Sleep(time.Second) // the status follows
	s, _ := cc.DataStructureStatus(copycat.NamedID("l"))
	rig.Is(t, l.Close(t.Context()), nil)
	return s.FeatureLevel == consumerLevel
}

func TestNewClusterIsFinal(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 2}, func(t *testing.T, c *virtual.Cluster) {
		joiner := c.Add(nil)
		rig.Is(t, c.Start(joiner), nil)
		rig.Equal(t, raisesLog(t, c.Node(joiner)), true)
		rig.Equal(t, c.Node(joiner).Status().Upgrade, copycat.UpgradeStatus{FinalLevel: current})
		rig.Is(t, copycat.FinalizeUpgrade(t.Context(), c.Node(joiner)), nil)
		c.Stop(0)
		rig.Is(t, copycat.FinalizeUpgrade(t.Context(), c.Node(0)), copycat.ErrClosed)
	})
}

// The program uses every feature of the earlier release, and so sets off every automatic raise.
func TestUnchangedProgramStaysAtTheEarlierLevel(t *testing.T) {
	long.Only(t)
	run(t, 3, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		c.restartAt(build, 0, 1, 2)
		set := rig.Must(specimen.Open(ctx, c.Node(0), time.Minute))(t)
		level2 := rig.Must(specimen.OpenLevel2(ctx, c.Node(1), time.Minute, 1))(t)
		store := rig.Must(sharded.Open[int](ctx, c.Node(2), "sessions", sharded.WithShards(1)))(t)
		rig.Is(t, level2.Configure(ctx), nil)
		use := func(label string) map[string]bool {
			for key := range 64 {
				rig.Must(store.Put(ctx, string(rune('0'+key)), 1, sharded.WithTTL(30*time.Second)))(t)
			}
			rig.Is(t, errors.Join(set.Write(ctx, label), set.Grow(ctx), level2.Write(ctx, label), level2.KeepAlive(ctx), rig.Err(store.AddShard(ctx))), nil)
			raisesLog(t, c.Node(0))
			time.Sleep(settle)
			raised := make(map[string]bool)
			for _, s := range c.survey(0).Structures {
				if *s.Level > earlier {
					raised[s.Kind] = true
				}
			}
			return raised
		}
		if raised := use("open"); len(raised) > 0 {
			t.Errorf("an open upgrade has raised %v", raised)
		}
		status := c.survey(1)
		rig.Equal(t, status.Health, clusterstatus.Healthy)
		c.expectText(status.Upgrade.Rollback, "can go back to a release of feature level 6")
		c.expectText(status.Upgrade.Next, "becomes final at 2000-01-08")

		rig.Is(t, copycat.FinalizeUpgrade(ctx, c.Node(1)), nil)
		c.expectFinal(current)
		if raised := use("then final"); len(raised) != 2 {
			t.Errorf("the final upgrade has raised %v, want an event log and a shard", raised)
		}
		c.expectText(c.survey(2).Upgrade.Rollback, "cannot go back", "an operator finalized")
	})
}

func TestFeaturesOfTheLastReleaseKeepTheRollback(t *testing.T) {
	runFrom(t, keepAliveLevel-1, 1, func(t *testing.T, c *cluster) {
		c.restartAt(build, 0)
		q := rig.Must(queue.Open[int](t.Context(), c.Node(0), "jobs"))(t)
		rig.Must(q.PutOnce(t.Context(), "a", 1))(t)
		rig.Must(q.PutOnce(t.Context(), "b", 1))(t)
		rig.Equal(t, c.logged("cause=Queue.PutOnce"), 1)
		rig.Equal(t, raisesLog(t, c.Node(0)), false)
		u := c.survey(0).Upgrade
		rig.Equal(t, u.RollbackLevel, released.Last().Level)
		c.expectText(u.Rollback, "can go back to a release of feature level 6")
		rig.Equal(t, keepAlive(t, c.Node(0)), keepAliveLevel) // only level 6 and above wait
		c.expectFinal(keepAliveLevel - 1)

		c.pass(upgrade.Week)
		rig.Equal(t, raisesLog(t, c.Node(0)), true)
	})
}

func TestWeekBeginsWhenTheLastOlderNodeIsGone(t *testing.T) {
	long.Only(t)
	run(t, 3, func(t *testing.T, c *cluster) {
		last := c.Node(2).Status().NodeID
		c.restartAt(build, 0, 1)
		c.expectRefusal(0, last)
		c.Crash(2)
		time.Sleep(time.Minute)
		c.pass(2 * upgrade.Week)
		rig.Equal(t, raisesLog(t, c.Node(0)), false)
		c.restartAt(build, 0, 1) // gossip forgets the node that is down
		c.expectRefusal(1, last)
		rig.Equal(t, strings.Join(c.survey(0).Upgrade.WaitsFor, " "), last)

		c.restartAt(build, 2)
		c.pass(upgrade.Week - time.Hour)
		c.restartAt(earlier, 2)
		c.restartAt(build, 2)
		c.pass(upgrade.Week - time.Hour)
		c.restartAt(build, 0, 1, 2) // restarts do not restart the week
		c.expectFinal(earlier)
		c.pass(time.Hour)
		c.expectFinal(current)
		c.expectText(c.survey(0).Upgrade.Rollback, "a week after")
	})
}

func TestWeekNeedsEveryVotersClock(t *testing.T) {
	long.Only(t)
	run(t, 3, func(t *testing.T, c *cluster) {
		c.restartAt(build, 0, 1, 2)
		c.StepClock(0, upgrade.Week)
		c.StepClock(1, upgrade.Week)
		time.Sleep(settle)
		c.expectFinal(earlier)
		rig.Equal(t, strings.Join(c.survey(0).Upgrade.WaitsFor, " "), c.Node(2).Status().NodeID)
		c.StepClock(2, upgrade.Week)
		time.Sleep(settle)
		c.expectFinal(current)
	})
}

func TestHoldSurvivesPartitionsAndCrashes(t *testing.T) {
	long.Only(t)
	run(t, 3, func(t *testing.T, c *cluster) {
		c.restartAt(build, 0, 1, 2)
		c.Crash(0)
		c.Crash(1)
		rig.Is(t, copycat.HoldUpgrade(t.Context(), c.Node(2), true), nil)
		c.Crash(2)
		c.restartAt(build, 0, 1)
		c.pass(2 * upgrade.Week) // only the node that is down knows of the hold
		c.expectFinal(earlier)
		c.restartAt(build, 2)
		c.pass(2 * upgrade.Week)
		rig.Equal(t, c.Node(0).Status().Upgrade, copycat.UpgradeStatus{Open: true, FinalLevel: earlier, Held: true})

		rig.Is(t, copycat.HoldUpgrade(t.Context(), c.Node(0), false), nil)
		c.pass(upgrade.Week - time.Hour)
		c.expectFinal(earlier)
		c.pass(time.Hour)
		c.expectFinal(current)
	})
}

func TestReplacedMachinesAreAnUpgrade(t *testing.T) {
	long.Only(t)
	run(t, 3, func(t *testing.T, c *cluster) {
		for i := range 3 {
			rig.Is(t, c.Start(c.Add(nil)), nil)
			time.Sleep(settle)
			rig.Is(t, c.Node(i).Leave(t.Context()), nil)
		}
		time.Sleep(settle)
		rig.Equal(t, raisesLog(t, c.Node(5)), false)
		at := c.Node(3).Status().Upgrade.FinalizesAt
		time.Sleep(time.Minute)
		rig.Is(t, c.Start(c.Add(nil)), nil)
		time.Sleep(settle)
		if got := c.Node(6).Status().Upgrade.FinalizesAt; at.IsZero() || !got.Equal(at) {
			t.Errorf("a new node expects the end of the week at %v, the others at %v", got, at)
		}
		c.pass(upgrade.Week)
		c.expectFinal(current)
	})
}

func TestNodesThatAreGoneDoNotBlock(t *testing.T) {
	long.Only(t)
	run(t, 4, func(t *testing.T, c *cluster) {
		voter := c.Node(2).Status().NodeID
		c.restartAt(build, 0, 1)
		c.Kill(3) // a client
		c.Crash(2)
		time.Sleep(time.Minute)
		joiner := c.Add(func(_ int, cfg *copycat.Config) { cfg.NonVoting = true })
		rig.Is(t, c.Start(joiner), nil)
		c.expectRefusal(joiner, voter) // it has never met the older voter, but has copied the roster

		ctx, target := c.Operator(t.Context(), 0)
		rig.Must(nodestatus.RemoveNode.Call(ctx, target, voter))(t)
		time.Sleep(11 * time.Minute)
		rig.Is(t, copycat.FinalizeUpgrade(t.Context(), c.Node(joiner)), nil)
		c.expectFinal(current)
	})
}

// All nodes stop at once, so the upgraded ones have never seen the last one's level.
func TestUnknownVoterBlocks(t *testing.T) {
	long.Only(t)
	run(t, 3, func(t *testing.T, c *cluster) {
		last := c.Node(2).Status().NodeID
		for i := range 3 {
			c.Crash(i)
		}
		c.restartAt(build, 0, 1)
		c.pass(2 * upgrade.Week)
		c.expectRefusal(0, last)
		c.expectFinal(earlier)
	})
}
