package hosttest_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/wal"
)

// TestHealthyBesideAnOlderLife: what a node keeps set aside of an earlier life of a
// structure, or of a birth that was never decided, is nobody's lack.
func TestHealthyBesideAnOlderLife(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*grouppb.Replica){
		"older life, rebuilt since": func(m *grouppb.Replica) { m.Genesis.Recovery = 0 },
		"prepared": func(m *grouppb.Replica) {
			m.Genesis.Recovery, m.Genesis.Birth, m.Phase = 0, 0, grouppb.Replica_PREPARED
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 3, 91)
				c.StartAll()
				s := rig.Structure(1)
				g := c.Genesis(s, 3, api.Options{})
				for _, n := range c.Nodes {
					if err := n.Host.Prepare(g); err != nil {
						t.Fatal(err)
					}
				}
				for _, n := range c.Nodes {
					if err := n.Host.StartPrepared(t.Context(), g.Token, id.Incarnation{Birth: 2, Recovery: 1 << 16}); err != nil {
						t.Fatal(err)
					}
				}
				awaitQuiet(c)
				allHealthy(t, c, 10*time.Second)
				bad := c.Nodes[2]
				bad.Stop()
				c.Tune = func(cfg *raftgroup.Config) {
					st := cfg.Log.Groups()[0]
					var m grouppb.Replica
					if err := m.Unmarshal(st.Meta); err != nil {
						t.Fatal(err)
					}
					change(&m)
					meta, _ := m.Marshal()
					cfg.Log = &faultyLog{Log: bad.Log, suspects: []wal.Suspect{{Group: st.Group + 1000, Meta: meta, Why: "a test says so"}}}
				}
				bad.Start()
				time.Sleep(time.Minute)
				allHealthy(t, c, 10*time.Second)
			})
		})
	}
}

// holder keeps back what a node is sent.
type holder struct {
	rig.Handler
	mu   sync.Mutex
	on   bool
	kept []func()
}

func (h *holder) HandleMessage(from id.Node, m api.Message) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.on {
		h.kept = append(h.kept, func() { h.Handler.HandleMessage(from, m) })
		return
	}
	h.Handler.HandleMessage(from, m)
}

func (h *holder) hold(on bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.on = on; !on {
		for _, f := range h.kept {
			f()
		}
		h.kept = nil
	}
}

// TestUnhealthyAfterAStall: answers come so late that the leader waits for nobody any more, from a
// follower that lacks entries.
func TestUnhealthyAfterAStall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 92)
		logs, holders := make(map[id.Node]*faultyLog), make(map[id.Node]*holder)
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.QuietAfter = -1
			l := &faultyLog{Log: cfg.Log.(*wal.Log)}
			logs[cfg.Node], cfg.Log = l, l
		}
		c.Wrap = func(n *rig.Node) rig.Handler {
			holders[n.ID] = &holder{Handler: n.Host}
			return holders[n.ID]
		}
		s := c.Born(rig.Structure(1), 3, api.Options{})
		time.Sleep(5 * time.Second)
		leader, others := leaderOf(c, s)
		j := subscribe(t, leader, api.SubscriptionConfig{Structure: s})
		j.propose("a", 10)
		c.Wait(time.Minute, "first", func() bool { return j.count() == 10 })
		time.Sleep(time.Second)
		behind := logs[others[0].ID]
		behind.hold(func(wal.Update) bool { return true })
		for i := range 20 {
			j.propose("b", 100)
			c.Wait(time.Minute, "more", func() bool { return j.count() == 10+100*(i+1) })
		}
		// The leader checks its quorum on whole seconds, and the writes take a varying time.
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
		stalls := 0
		for range 8 {
			time.Sleep(1130 * time.Millisecond)
			why := make(chan string, 1)
			holders[leader.ID].hold(true)
			go func() { why <- lacks(t, leader, 2*time.Second) }()
			// A little longer than an election time-out, in which the leader looks once whether a
			// majority answers. If it looks at both ends of the stall, it steps down.
			time.Sleep(1050 * time.Millisecond)
			holders[leader.ID].hold(false)
			got := <-why
			if st, _ := leader.Host.Group(s); !st.Status().IsLeader {
				break
			}
			if stalls++; got == "" {
				t.Errorf("stall %d: healthy, and node %s lacks entries", stalls, others[0].ID)
			}
		}
		if stalls < 3 {
			t.Errorf("the leader has kept the lead through %d stalls only", stalls)
		}
		behind.release()
	})
}

// TestHealthIsNotSecondsOld: a node dies while another structure is waited for.
func TestHealthIsNotSecondsOld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 5, 95)
		c.Tune = func(cfg *raftgroup.Config) { cfg.ReplaceAfter = time.Hour }
		c.StartAll()
		first, late := rig.Structure(1), rig.Structure(2)
		bornOn(t, c, first, 0, 1, 2)
		bornOn(t, c, late, 0, 3, 4)
		awaitQuiet(c)
		c.Nodes[4].Stop()
		var meanwhile sync.WaitGroup
		defer meanwhile.Wait()
		meanwhile.Go(func() {
			time.Sleep(time.Second)
			c.Nodes[1].Stop()
			time.Sleep(6 * time.Second)
			c.Nodes[4].Start()
		})
		if why := lacks(t, c.Nodes[0], time.Minute); !strings.Contains(why, first.String()) {
			t.Errorf("%q, and a node of %s has been away for a minute", why, first)
		}
	})
}

// TestUnhealthyBesideANodeThatSaysNothingOfItsDisk: its replica answers the leader, and the node no call.
func TestUnhealthyBesideANodeThatSaysNothingOfItsDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 94)
		withDeaf(c, c.Nodes[2])
		c.Born(rig.Structure(1), 3, api.Options{})
		defer c.StopAll()
		awaitQuiet(c)
		for _, patience := range []time.Duration{2 * time.Second, 20 * time.Second} {
			if why := lacks(t, c.Nodes[1], patience); !strings.Contains(why, c.Nodes[2].ID.String()+" cannot write") {
				t.Errorf("after %s it lacks %q", patience, why)
			}
		}
	})
}

// TestHealthIsNotOlderThanTheDisksAnswers: a group of five has a voter on a node that takes long to say
// nothing of its disk. Meanwhile a group of three, which has none there, loses a voter.
func TestHealthIsNotOlderThanTheDisksAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 6, 96)
		c.Tune = func(cfg *raftgroup.Config) { cfg.ReplaceAfter = time.Hour }
		withDeaf(c, c.Nodes[4])
		c.StartAll()
		defer c.StopAll()
		three := rig.Structure(2)
		bornOn(t, c, rig.Structure(1), 0, 1, 2, 3, 4)
		bornOn(t, c, three, 0, 1, 5)
		awaitQuiet(c)
		stopped := make(chan struct{})
		time.AfterFunc(time.Second, func() { c.Nodes[5].Stop(); close(stopped) })
		if why := lacks(t, c.Nodes[0], 20*time.Second); !strings.Contains(why, three.String()) {
			t.Errorf("it lacks %q", why)
		}
		<-stopped
	})
}

// TestUnhealthyBesideAVoterOutOfReach: its leader hears it, and the node that asks cannot find out how its disk does.
func TestUnhealthyBesideAVoterOutOfReach(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 95)
		c.Born(rig.Structure(1), 3, api.Options{})
		defer c.StopAll()
		awaitQuiet(c)
		c.Net.Cut(c.Nodes[1].ID, c.Nodes[2].ID)
		if why := lacks(t, c.Nodes[1], 10*time.Second); !strings.Contains(why, c.Nodes[2].ID.String()) || !strings.Contains(why, "unreachable") {
			t.Errorf("it lacks %q", why)
		}
	})
}

// blindTo is a directory that does not list a node, as after a restart.
type blindTo struct {
	api.Directory
	node id.Node
}

func (d blindTo) Nodes() []api.Node {
	return slices.DeleteFunc(d.Directory.Nodes(), func(n api.Node) bool { return n.ID == d.node })
}

// TestUnhealthyBesideAVoterOutOfSight: its disk is full, which its leader does not notice, and the gossip of
// the node that asks does not list it.
func TestUnhealthyBesideAVoterOutOfSight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 96)
		c.Tune = func(cfg *raftgroup.Config) {
			if cfg.Node == c.Nodes[1].ID {
				cfg.Directory = blindTo{cfg.Directory, c.Nodes[2].ID}
			}
		}
		disk := withFaultyLog(c, c.Nodes[2])
		c.Born(rig.Structure(1), 3, api.Options{})
		awaitQuiet(c)
		disk.refuse(wal.ErrDiskFull)
		if why := lacks(t, c.Nodes[1], 10*time.Second); !strings.Contains(why, c.Nodes[2].ID.String()) {
			t.Errorf("it lacks %q", why)
		}
	})
}

// TestUnhealthyBesideADiskThatTakesNothing: nothing is written, so that its voter answers and has all
// of the log. A group of three could not do without another one; a group of five could.
func TestUnhealthyBesideADiskThatTakesNothing(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		voters       int
		quiet, hangs bool
	}{{3, true, false}, {3, false, false}, {3, true, true}, {5, true, false}, {5, false, true}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, test.voters, 93)
				if !test.quiet {
					c.Tune = func(cfg *raftgroup.Config) { cfg.QuietAfter = -1 }
				}
				disk := withFaultyLog(c, c.Nodes[2])
				c.Born(rig.Structure(1), test.voters, api.Options{Voters: uint32(test.voters)})
				defer c.StopAll()
				time.Sleep(10 * time.Second) // it rests by now, if it may
				if test.hangs {
					disk.hold(func(wal.Update) bool { return true })
				} else {
					disk.refuse(wal.ErrDiskFull)
				}
				why := lacks(t, c.Nodes[1], 10*time.Second)
				if test.voters == 3 && !strings.Contains(why, c.Nodes[2].ID.String()+" cannot write") || test.voters == 5 && why != "" {
					t.Errorf("it lacks %q", why)
				}
				disk.release()
				disk.refuse(nil)
				allHealthy(t, c, 10*time.Second)
			})
		})
	}
}

// bornOn starts a structure with its voters on some of the nodes, which run.
func bornOn(t *testing.T, c *rig.Cluster, s id.Structure, nodes ...int) {
	t.Helper()
	g := c.Genesis(s, 0, api.Options{Voters: uint32(len(nodes))})
	for i, n := range nodes {
		g.Members[id.Replica(i+1)] = c.Nodes[n].ID
	}
	for _, n := range nodes {
		if err := c.Nodes[n].Host.Prepare(g); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range nodes {
		if err := c.Nodes[n].Host.StartPrepared(t.Context(), g.Token, id.Incarnation{Birth: 2}); err != nil {
			t.Fatal(err)
		}
	}
}
