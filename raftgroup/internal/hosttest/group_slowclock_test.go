package hosttest_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// TestSlowClocks has groups' clocks go as slowly as among thousands of others, under a
// load that leaves pauses and over a network that loses messages: the leader stays. When
// nobody hears it any more, or it hears nobody, there is another one soon.
func TestSlowClocks(t *testing.T) {
	long.Only(t)
	t.Parallel()
	t.Run("silent", func(t *testing.T) { slowClocks(t, 3, false, 7*time.Second) })
	t.Run("deaf", func(t *testing.T) { slowClocks(t, 3, true, 11*time.Second) })
	t.Run("silent, slower", func(t *testing.T) { slowClocks(t, 10, false, 9*time.Second) })
	t.Run("deaf, slower", func(t *testing.T) { slowClocks(t, 10, true, 14*time.Second) })
	t.Run("silent, slowest", func(t *testing.T) { slowClocks(t, 20, false, 11*time.Second) })
	t.Run("deaf, slowest", func(t *testing.T) { slowClocks(t, 20, true, 17*time.Second) })
}

func slowClocks(t *testing.T, pause int, deaf bool, soon time.Duration) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 11)
		c.Tune = func(cfg *raftgroup.Config) { cfg.SlowClockThreshold, cfg.SlowClockPause = 1, pause }
		c.Net.SetLatency(5 * time.Millisecond)
		s := c.Born(rig.Structure(7), 3, api.Options{})
		var js []*journal
		for _, n := range c.Nodes {
			js = append(js, subscribe(t, n, api.SubscriptionConfig{Structure: s}))
		}
		status := func(n *rig.Node) api.GroupStatus {
			g, ok := n.Host.Group(s)
			if !ok {
				return api.GroupStatus{}
			}
			return g.Status()
		}
		leader := func() (lead *rig.Node) {
			for _, n := range c.Nodes {
				if status(n).IsLeader && (lead == nil || status(lead).Term < status(n).Term) {
					lead = n
				}
			}
			return lead
		}
		c.Wait(10*time.Second, "a leader", func() bool { return leader() != nil })
		first, term, n := leader(), status(leader()).Term, 0
		propose := func() {
			js[n%3].propose(fmt.Sprint("a", n), 1)
			n++
			time.Sleep(700 * time.Millisecond) // virtual
		}
		c.Net.SetLoss(0.02)
		for range 200 {
			propose()
		}
		if now := status(leader()); now.Term != term {
			t.Errorf("the leader of term %d is followed by one of term %d", term, now.Term)
		}
		c.Net.SetLoss(0)
		c.Wait(10*time.Second, "all changes everywhere", func() bool { return js[0].count() == n && js[1].count() == n && js[2].count() == n })

		for _, o := range c.Nodes {
			switch {
			case o == first:
			case deaf:
				c.Net.Cut(o.ID, first.ID)
			default:
				c.Net.Cut(first.ID, o.ID)
			}
		}
		cut := time.Now()
		c.Wait(20*time.Second, "another leader", func() bool { now := leader(); return now != nil && now != first })
		if took := time.Since(cut); took > soon {
			t.Errorf("it took %v until another one led", took)
		}
		c.Net.Heal()
		propose()
		c.Wait(20*time.Second, "all changes everywhere", func() bool { return js[0].count() == n && js[1].count() == n && js[2].count() == n })
		same(t, js...)
	})
}

// slowest keeps a group awake, and has its leader pause for a second between heartbeats.
func slowest(cfg *raftgroup.Config) {
	cfg.SlowClockThreshold, cfg.SlowClockPause, cfg.QuietAfter = 1, 10, time.Hour
}

// TestPausingLeaderKnowsWhoIsSilent: a voter and a learner are cut off, and some seconds later the other
// voter wants to leave. Raft still takes the two for active, since its clock is slow; with them
// as voters, the group would stand still.
func TestPausingLeaderKnowsWhoIsSilent(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for wait := range 10 { // raft forgets who is active every ten seconds
		synctest.Test(t, func(t *testing.T) {
			c := rig.New(t, 4, 11)
			c.Tune = slowest
			s := c.Born(rig.Structure(7), 3, api.Options{})
			leader, _ := awaitLeader(c, s)
			others := but(c, leader) // the learner's node is the last
			j := subscribe(t, leader, api.SubscriptionConfig{Structure: s})
			learner := subscribe(t, c.Nodes[3], api.SubscriptionConfig{Structure: s})
			j.propose("a", 1)
			c.Wait(time.Minute, "a change at the learner", func() bool { return learner.count() == 1 })
			time.Sleep(time.Duration(20+wait) * time.Second)
			for _, n := range others[1:] {
				c.Net.Cut(n.ID, leader.ID)
			}
			time.Sleep(2500 * time.Millisecond)
			others[0].SetLeaving(true)
			time.Sleep(10 * time.Second)
			j.propose("b", 1)
			c.Wait(10*time.Second, "another change", func() bool { return j.count() == 2 })
		})
	}
}

// fastClock goes five times as fast as the time.
type fastClock struct{ began time.Time }

func (c fastClock) Now() time.Time { return c.began.Add(5 * time.Since(c.began)) }

// TestPauseOnAStarvedNode: four of five ticks are lost on the leader's node. Its pause is a time
// all the same, and no number of ticks: followers wait by their own clocks.
func TestPauseOnAStarvedNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 11)
		c.Tune = func(cfg *raftgroup.Config) {
			slowest(cfg)
			if cfg.Node == c.Nodes[0].ID {
				cfg.TickInterval, cfg.Clock = 500*time.Millisecond, fastClock{time.Now()}
			}
		}
		s := c.Born(rig.Structure(7), 3, api.Options{})
		awaitLeader(c, s)
		time.Sleep(time.Minute)
		if st := c.Nodes[0].Host.Groups()[0]; !st.IsLeader || st.Term != 1 {
			t.Errorf("the first leader is a %s in term %d", st.Role, st.Term)
		}
	})
}

// census counts raft's messages by their types.
type census struct {
	mu   sync.Mutex
	sent map[raftpb.MessageType]int
}

// take returns what was counted, and begins anew.
func (c *census) take() map[raftpb.MessageType]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	sent := c.sent
	c.sent = make(map[raftpb.MessageType]int)
	return sent
}

type countedNet struct {
	api.Network
	*census
}

func (n countedNet) Send(to id.Node, m api.Message) error {
	if b := m.Bytes(); b[0] == wire.KindRaft {
		rm, err := raftcodec.Decode(b[1:])
		if err != nil {
			return err
		}
		n.mu.Lock()
		n.sent[rm.GetType()]++
		n.mu.Unlock()
	}
	return n.Network.Send(to, m)
}

// TestBusyGroupAmongThousands: a change takes half a second, as on nodes with too much to do. It costs no
// heartbeat, and one acknowledgement from each follower. One that restarts is told of the pause: it
// does not ask for votes whenever two changes are further apart than its election time-out.
func TestBusyGroupAmongThousands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, messages := rig.New(t, 3, 11), &census{}
		messages.take()
		for _, n := range c.Nodes {
			n.DataCenter = "a" // others would be told of commits by hints, which are not acknowledged
		}
		c.Tune = func(cfg *raftgroup.Config) {
			slowest(cfg)
			cfg.SlowClockPause, cfg.Network = 20, countedNet{cfg.Network, messages}
		}
		s := c.Born(rig.Structure(7), 3, api.Options{})
		leader, _ := awaitLeader(c, s)
		j := subscribe(t, leader, api.SubscriptionConfig{Structure: s})
		c.Net.KeepOrder()
		c.Net.SetLatency(250 * time.Millisecond)
		changes := func(n int, apart time.Duration) map[raftpb.MessageType]int {
			messages.take()
			for range n {
				j.propose("a", 1)
				time.Sleep(apart) // virtual
			}
			return messages.take()
		}
		changes(10, time.Second)
		if sent := changes(30, time.Second); sent[raftpb.MsgHeartbeat] > 0 || sent[raftpb.MsgAppResp] != 2*30 {
			t.Errorf("for 30 changes: %v", sent)
		}
		follower := but(c, leader)[0]
		follower.Stop()
		follower.Start()
		changes(10, 500*time.Millisecond)
		if sent := changes(30, 1900*time.Millisecond); sent[raftpb.MsgPreVote] > 0 {
			t.Errorf("after a restart: %v", sent)
		}
	})
}

// TestPauseEndsForWhoComesBack: a follower that restarts does not wait for the end of its leader's pause.
func TestPauseEndsForWhoComesBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 11)
		c.Tune = func(cfg *raftgroup.Config) { slowest(cfg); cfg.SlowClockPause = 20 }
		leader, _ := awaitLeader(c, c.Born(rig.Structure(7), 3, api.Options{}))
		follower := but(c, leader)[0]
		for range 3 {
			time.Sleep(10500 * time.Millisecond) // virtual: to another moment of a pause
			follower.Stop()
			follower.Start()
			c.Wait(300*time.Millisecond, "its leader's word", func() bool { return follower.Host.Groups()[0].Leader != 0 })
		}
	})
}
