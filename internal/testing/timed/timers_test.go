//go:build system

package timed_test

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestTimerWakesAQuiescedGroupWithOneEntry(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		all := []client{c.subscribe(0, 0), c.subscribe(1, 0), c.subscribe(2, 0)}
		deadline := all[0].after(time.Minute).Time.Add(time.Minute)
		time.Sleep(time.Until(deadline) - time.Millisecond)
		before := c.status(0)
		if !c.isQuiesced() || all[0].State().Fired != 0 {
			t.Fatalf("just before the deadline: %+v", before)
		}
		time.Sleep(110 * time.Millisecond)
		for _, k := range all {
			if s := k.State(); s.Fired != 1 || s.Hash != all[0].State().Hash {
				t.Errorf("110 ms after the deadline: %+v", s)
			}
		}
		c.Wait(time.Minute, "quiescence", c.isQuiesced)
		if st := c.status(0); st.Applied != before.Applied+1 || st.Commits != 1 {
			t.Errorf("%d entries for one timer, %d commits", st.Applied-before.Applied, st.Commits)
		}
	})
}

func TestTimerSurvivesFailoverAndRestore(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		leader, a, b := c.roles()
		replayed := c.subscribe(a, 0)
		deadline := replayed.after(20 * time.Second).Time.Add(20 * time.Second)
		for i := range 30 {
			replayed.after(time.Duration(i+1) * 100 * time.Millisecond)
		}
		c.Wait(10*time.Second, "a snapshot", func() bool { return c.status(b).Snapshot.Index > 0 })
		restored := c.subscribe(b, 0)
		c.Nodes[leader].Crash(1)
		time.Sleep(time.Until(deadline) + 110*time.Millisecond)
		if x, y := replayed.State(), restored.State(); x.Fired != 31 || x.Hash != y.Hash || replayed.Restores() != 0 || restored.Restores() != 1 {
			t.Errorf("replayed: %+v\nrestored: %+v", x, y)
		}
	})
}

func TestReadSeesWhatExpiredWithoutSubscribers(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				k := c.subscribe(0, 0)
				k.after(10 * time.Second)
				k.after(time.Hour)
				c.must(k.Unsubscribe(c.ctx()))
				if restart {
					c.StopAll()
				}
				time.Sleep(20 * time.Second)
				if restart {
					c.startVoters()
				}
				if s := c.subscribe(1, 0).read(); s.Fired != 1 {
					t.Errorf("%+v", s)
				}
			})
		})
	}
}

func TestReadAtTheDeadlineWaitsForTheTimer(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		for node := range 3 {
			k := c.subscribe(node, 0)
			time.Sleep(time.Until(k.after(time.Second).Time.Add(time.Second)))
			if s := k.read(); len(s.Deadlines) != 0 {
				t.Errorf("node %d: %+v", node, s)
			}
		}
	})
}

func TestOneWrongClock(t *testing.T) {
	for _, skew := range []time.Duration{year, -year} {
		for _, when := range []string{"from the start", "leader jumps", "follower jumps", "restart with one peer"} {
			t.Run(fmt.Sprint(when, skew), func(t *testing.T) {
				run(t, func(t *testing.T, c *cluster) {
					wrong, right, third := c.roles()
					switch when {
					case "from the start":
						c.skew[wrong].Store(int64(skew))
					case "follower jumps":
						wrong, right = right, wrong
					}
					k := c.subscribe(wrong, 0)
					k.after(time.Hour)
					c.skew[wrong].Store(int64(skew))
					if when == "restart with one peer" {
						c.StopAll()
						c.Nodes[wrong].Start()
						c.Nodes[right].Start()
						k = c.subscribe(wrong, 0)
					}
					if at := k.after(time.Hour).Time; time.Since(at).Abs() > 50*time.Millisecond {
						t.Errorf("log time %s at %s", at, time.Now())
					}
					k.timerTakes(5 * time.Second)
					if !c.Nodes[third].Up() {
						c.Nodes[third].Start()
						time.Sleep(5 * time.Second)
					}
					if s := k.read(); len(s.Deadlines) != 2 {
						t.Errorf("%+v", s)
					}
					for i, n := range c.Nodes[:3] {
						if got, excessive := n.Host.ClockSkew(); excessive != (i == wrong) || excessive && got.Round(time.Second) != skew {
							t.Errorf("node %d reports a skew of %s; node %d is wrong", i, got, wrong)
						}
					}
				})
			})
		}
	}
}

func TestTimeRunsWhileTheLogIsAhead(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		leader, a, _ := c.roles()
		k := c.subscribe(a, 0)
		k.after(time.Hour)
		for i := range c.skew {
			c.skew[i].Store(int64(-year))
		}
		k.timerTakes(5 * time.Second)
		c.Nodes[leader].Crash(1)
		k.read()
		k.timerTakes(5 * time.Second)
	})
}

func TestManyDistantDeadlinesStayQuiesced(t *testing.T) {
	long.Only(t)
	run(t, func(t *testing.T, c *cluster) {
		c.StopAll()
		c.Tune = func(cfg *raftgroup.Config) { cfg.Logger = slog.New(slog.DiscardHandler) }
		c.startVoters()
		all := make([]client, 10_000)
		for i := range all {
			c.structure = c.Born(rig.Structure(uint64(100+i)), 3, api.Options{})
			all[i] = c.subscribe(i%3, 0)
			c.must(all[i].Send(t.Context(), timed.After(time.Hour)))
		}
		c.Wait(5*time.Minute, "quiescence", func() bool { time.Sleep(time.Second); return c.isQuiesced() })
		for range 60 {
			if time.Sleep(time.Second); !c.isQuiesced() {
				t.Fatal("a group woke")
			}
		}
		for _, n := range c.Nodes[:3] {
			n.Host.AdvanceLogTime(time.Hour)
		}
		for _, k := range all {
			c.Wait(time.Second, "the timer", func() bool { return k.State().Fired == 1 })
		}
	})
}
