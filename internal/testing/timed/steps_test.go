//go:build system

package timed_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	badStep   = 8 * time.Hour
	probation = 15 * time.Minute
)

// setClocks sets how far the clocks of some nodes are from true time, and lets the others notice.
func (c *cluster) setClocks(by time.Duration, nodes ...int) {
	for _, n := range nodes {
		c.skew[n].Store(int64(by))
		time.Sleep(2500 * time.Millisecond)
	}
}

// logIsAhead checks how far log time is ahead of true time.
func (k client) logIsAhead(want time.Duration) {
	k.c.t.Helper()
	if got := time.Until(k.after(0).Time); (got - want).Abs() > time.Second {
		k.c.t.Errorf("log time is %s ahead, want %s", got, want)
	}
}

// stepped checks which nodes report a step, and that no other one reports skew.
func (c *cluster) stepped(nodes ...int) {
	c.t.Helper()
	for i, n := range c.Nodes[:3] {
		if !n.Up() {
			continue
		}
		_, skewed := n.Host.ClockSkew()
		if step, want := n.Host.Troubles().ClockStep, slices.Contains(nodes, i); (step > 0) != want || skewed != want {
			c.t.Errorf("node %d reports a step of %s and skew %t; nodes %v have stepped", i, step, skewed, nodes)
		}
	}
}

// jumped checks the jumps of cluster time that some nodes report.
func (c *cluster) jumped(forward, back time.Duration, nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		got := c.Nodes[i].Host.Troubles()
		if got.ClockJumpForward.Round(time.Second) != forward || got.ClockJumpBack.Round(time.Second) != back {
			c.t.Errorf("node %d reports jumps of %s forward and %s back, want %s and %s", i, got.ClockJumpForward, got.ClockJumpBack, forward, back)
		}
	}
}

func TestBriefStepOfMostClocksExpiresNothing(t *testing.T) {
	for _, who := range []string{"followers", "leader and follower"} {
		t.Run(who, func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				leader, a, b := c.roles()
				wrong := map[string][]int{"followers": {a, b}, "leader and follower": {leader, a}}[who]
				k := c.subscribe(b, 0)
				k.after(time.Hour)
				c.setClocks(badStep, wrong...)
				c.stepped(wrong...)
				k.timerTakes(5 * time.Second)
				c.Nodes[leader].Crash(1)
				c.Nodes[leader].Start() // one witness fewer
				time.Sleep(5 * time.Second)
				k.logIsAhead(0)
				c.setClocks(0, wrong...)
				c.stepped()
				c.jumped(0, 0, a)
				k.logIsAhead(0)
				if s := k.read(); len(s.Deadlines) != 1 {
					t.Errorf("%+v", s)
				}
			})
		})
	}
}

func TestEachStepCountsOnceItHasLasted(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		k := c.subscribe(0, 0)
		k.after(time.Hour)
		c.setClocks(time.Minute, 0, 1)
		time.Sleep(probation - time.Minute)
		c.setClocks(badStep, 0, 1)
		k.logIsAhead(0)
		time.Sleep(time.Minute)
		k.logIsAhead(time.Minute)
		time.Sleep(probation - time.Minute)
		if s := k.State(); len(s.Deadlines) != 0 {
			t.Errorf("the idle group has not fired its timer: %+v", s)
		}
		k.logIsAhead(badStep)
		c.jumped(badStep-time.Minute, 0, 0, 1)
		c.setClocks(badStep, 2)
		c.stepped()
	})
}

func TestStepOfAllClocksCountsAtOnce(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		k := c.subscribe(0, 0)
		k.logIsAhead(0)
		c.setClocks(time.Hour, 0, 1)
		k.logIsAhead(0)
		c.setClocks(time.Hour, 2)
		c.stepped()
		k.logIsAhead(time.Hour)
		k.timerTakes(5 * time.Second)
		c.jumped(time.Hour, 0, 0, 1, 2)
	})
}

func TestCorrectionsCountAtOnce(t *testing.T) {
	for name, order := range map[string][][]int{"one after the other": {{0}, {1}, {2}}, "all together": {{0, 1, 2}}} {
		for _, by := range []time.Duration{badStep, -badStep} {
			t.Run(fmt.Sprint(name, by), func(t *testing.T) {
				run(t, func(t *testing.T, c *cluster) {
					c.subscribe(0, 0).after(time.Hour)
					for _, wrong := range order {
						c.setClocks(by, wrong...)
						c.setClocks(0, wrong...)
						c.stepped()
					}
					c.replace(nil) // a new log, which has no time of its own to keep
					c.subscribe(0, 0).logIsAhead(0)
				})
			})
		}
	}
}

func TestClockThatStartedBehindIsCorrectedAtOnce(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.skew[0].Store(int64(-badStep))
		c.subscribe(0, 0).logIsAhead(0)
		c.setClocks(0, 0)
		c.stepped()
		c.jumped(0, 0, 0, 1, 2)
	})
}

func TestSoleNodeFollowsItsStep(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.Nodes[1].Crash(1)
		c.Nodes[2].Crash(1)
		c.structure = c.Born(rig.Structure(11), 1, api.Options{})
		k := c.subscribe(0, 0)
		k.logIsAhead(0)
		c.setClocks(badStep, 0)
		c.stepped()
		k.logIsAhead(badStep)
		c.Nodes[0].Host.AdvanceLogTime(time.Hour)
		k.logIsAhead(badStep + time.Hour)
		time.Sleep(time.Second)
		c.jumped(badStep, 0, 0)
	})
}

func TestEpochFloorIncludesStepsOfMostClocks(t *testing.T) {
	for stepping, want := range map[int]time.Duration{1: 0, 2: badStep} {
		t.Run(fmt.Sprint(stepping), func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				c.subscribe(0, 0).after(0)
				c.setClocks(badStep, []int{0, 1}[:stepping]...)
				c.replace(nil)
				k, _ := c.observeEpochs(2, 0)
				if got := time.Until(time.UnixMicro(int64(k.after(0).Serial()))); (got - want).Abs() > 5*time.Second {
					t.Errorf("the floor is %s ahead, want %s", got, want)
				}
			})
		})
	}
}

// leadWarnings counts the warnings that log time is ahead by about badStep.
type leadWarnings struct{ atomic.Int64 }

func (w *leadWarnings) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("log time is ahead")) && bytes.Contains(line, []byte("ahead=7h59m")) {
		w.Add(1)
	}
	return len(line), nil
}

func TestLogThatIsAheadIsLoggedAfterARestart(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		k := c.subscribe(0, 0)
		c.setClocks(badStep, 0, 1, 2)
		k.logIsAhead(badStep)
		c.StopAll()
		c.setClocks(0, 0, 1, 2)

		var warnings leadWarnings
		tune := c.Tune
		c.Tune = func(cfg *raftgroup.Config) {
			tune(cfg)
			cfg.Logger = slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
		}
		c.startVoters()
		k = c.subscribe(0, 0)
		for range 20 {
			k.after(0)
		}
		if n := warnings.Load(); n < 1 || n > 3 {
			t.Errorf("%d warnings, want one from the leader and at most one from each node", n)
		}
	})
}

// At no moment have all clocks stepped, although the last answers of the first one say that it has.
func TestCorrectedStepDoesNotConfirmLaterOnes(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		leader, near, far := c.roles()
		c.Net.SetDelay(func(from, to id.Node) time.Duration {
			if c.index(from) == far || c.index(to) == far {
				return 250 * time.Millisecond
			}
			return 0
		})
		k := c.subscribe(leader, 0)
		k.after(time.Hour)
		c.setClocks(badStep, far)
		time.Sleep(5 * time.Second)
		c.skew[far].Store(0)
		time.Sleep(10 * time.Millisecond)
		c.skew[near].Store(int64(badStep))
		c.setClocks(badStep, leader)
		c.stepped(leader, near)
		k.logIsAhead(0)
		if s := k.read(); len(s.Deadlines) != 1 {
			t.Errorf("the timer has fired early: %+v", s)
		}

		c.setClocks(badStep, far)
		k.logIsAhead(badStep)
	})
}
