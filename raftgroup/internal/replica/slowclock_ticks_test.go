package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// TestTickLeftOut: behind each tick that counts, as many are left out as the group allows.
func TestTickLeftOut(t *testing.T) {
	t.Parallel()
	h := bareRuntime(hostenv.Config{})
	for leaveOut, want := range map[uint8]int{0: 12, 1: 6, 2: 4} {
		g := &Replica{host: h}
		g.mailbox.skipTicks.Store(uint32(leaveOut))
		got := 0
		for range 12 {
			g.mailbox.tick(0)
			got += int(g.mailbox.ticks)
			g.mailbox.ticks = 0
		}
		if got != want {
			t.Errorf("%d left out behind each: %d ticks of 12, want %d", leaveOut, got, want)
		}
	}
}

// leaderAndFollower are two replicas that have just heard each other, each on a node of its own.
func leaderAndFollower() (leader, follower *Replica) {
	replica := func(role raft.StateType) *Replica {
		now := time.Unix(1e9, 0)
		g := &Replica{
			host: bareRuntime(hostenv.Config{}), rn: &raftNode{}, store: &groupStorage{}, state: fixture.NewTestState(), role: role, lead: 2, now: now,
			activeState: &activeState{}, leaderState: &leaderState{},
		}
		g.beats.OnRole(now)
		return g
	}
	leader, follower = replica(raft.StateLeader), replica(raft.StateFollower)
	follower.self = 1 // a voter
	return leader, follower
}

// heartbeatAmong has the leader send a heartbeat while so many groups of its node are awake.
func heartbeatAmong(awake int32, leader, follower *Replica) {
	setActive(leader.host, awake)
	leader.now = leader.now.Add(time.Millisecond) // another step
	m := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1))}
	if leader.admitHeartbeat(m) {
		follower.notePause(m)
	}
}

// The pause follows the number of groups at the leader, up and down, also at a follower that is too busy to need heartbeats.
func TestPauseFollowsTheLeadersNode(t *testing.T) {
	t.Parallel()
	leader, follower := leaderAndFollower()
	for i, c := range []struct {
		awake int32
		skip  uint8
	}{{1, 0}, {511, 0}, {512, 2}, {1024, 3}, {4096, 9}, {10_000, 19}, {1, 0}, {10_000, 4}, {10_000, 14}, {10_000, 19}, {1, 0}} {
		before := leader.ticksToSkip()
		if setActive(leader.host, c.awake); leader.ticksToSkip() > before {
			t.Errorf("%d awake: a pause that was not announced", c.awake)
		}
		leader.beats.OnAck(1, uint64(i))
		heartbeatAmong(c.awake, leader, follower)
		if l, f := leader.ticksToSkip(), follower.ticksToSkip(); l != c.skip || f != c.skip {
			t.Errorf("%d awake: the leader leaves out %d ticks, its follower %d, want %d", c.awake, l, f, c.skip)
		}
	}
}

// A check of the voters has to end while its caller waits, but must not make raft's clock run at full speed.
func TestPauseDuringACheck(t *testing.T) {
	t.Parallel()
	leader, follower := leaderAndFollower()
	for range 3 {
		heartbeatAmong(10_000, leader, follower)
	}
	leader.reads.confirmations = []*leadConfirmation{{check: &voterCheck{until: leader.now}}}
	if n := leader.ticksToSkip(); n != 9 {
		t.Errorf("%d ticks are left out", n)
	}
}

func TestWhatEndsAPause(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(leader, follower *Replica) *Replica{
		"the second heartbeat is due": func(_, g *Replica) *Replica { g.now = g.now.Add(2 * g.clock.Pause(&g.host.Config)); return g },
		"the disk is full":            func(_, g *Replica) *Replica { g.health.Stall(g.self, g.now, false); return g },
		"the leader wakes":            func(g, _ *Replica) *Replica { g.beats.OnWake(&g.clock, g.isLeader(), true, g.now); return g },
		"the leader hears nobody":     func(g, _ *Replica) *Replica { g.now = g.now.Add(g.silenceLimit()); return g },
	} {
		leader, follower := leaderAndFollower()
		heartbeatAmong(512, leader, follower)
		if n := change(leader, follower).ticksToSkip(); n != 0 {
			t.Errorf("%s: %d ticks are left out", name, n)
		}
	}
}

// Heartbeats may still go out in the step that has deposed their leader.
func TestDeposedLeaderChoosesNoPause(t *testing.T) {
	t.Parallel()
	deposed, other := leaderAndFollower()
	deposed.role = raft.StateFollower
	if heartbeatAmong(512, deposed, other); deposed.clock.IsSlow() {
		t.Errorf("it waits %v longer for its successor", deposed.clock.Pause(&deposed.host.Config))
	}
}

// Members that have agreed to rest were not silent meanwhile, however long that was.
func TestRestIsNoSilence(t *testing.T) {
	t.Parallel()
	leader, follower := leaderAndFollower()
	heartbeatAmong(512, leader, follower)
	leader.beats.OnHeard(1, leader.state, leader.now)
	leader.now = leader.now.Add(time.Hour)
	known := &tracker.Progress{RecentActive: true}
	if leader.isActive(1, known) {
		t.Error("active after an hour without a word")
	}
	if leader.beats.OnWake(&leader.clock, leader.isLeader(), false, leader.now); !leader.isActive(1, known) {
		t.Error("not active after an hour of rest")
	}
}

// TestCampaignIsNoAnswer: a voter that asks for votes does not hear its leader, which must not pause on its account.
func TestCampaignIsNoAnswer(t *testing.T) {
	t.Parallel()
	s := hostileStage(t, 3)
	s.now = s.now.Add(time.Second)
	if err := s.inStep(s.nodes[0], func(g *Replica) {
		before := g.beats.MajorityAt()
		g.onMessage(&raftpb.Message{Type: raftpb.MsgPreVote.Enum(), From: fixture.U64(2), To: fixture.U64(1), Term: fixture.U64(g.rn.term() + 1)}, s.nodes[1].id)
		if !g.beats.MajorityAt().Equal(before) {
			t.Error("the leader takes it for the word of a majority")
		}
	}); err != nil {
		t.Fatal(err)
	}
}

// idleReplicas fill the set of active replicas.
var idleReplicas [10_000]Replica

func setActive(h *Runtime, n int32) {
	h.ticking = sched.TickSet[*Replica]{}
	for i := range n {
		h.ticking.Add(&idleReplicas[i])
	}
}

func TestOverloadLengthensOnlyTheDefaultPause(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		configured int
		awake      int32
		skip       uint8
	}{{0, 511, 0}, {0, 512, 19}, {3, 512, 2}} {
		leader, follower := leaderAndFollower()
		leader.host = bareRuntime(hostenv.Config{SlowClockPause: c.configured})
		for range 10 {
			leader.host.overload.Tick(true)
			heartbeatAmong(c.awake, leader, follower)
		}
		if got := leader.ticksToSkip(); got != c.skip {
			t.Errorf("%+v: the leader leaves out %d ticks", c, got)
		}
	}
}
