package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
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
		return &Replica{
			host: bareRuntime(hostenv.Config{}), rn: &raftNode{}, store: &groupStorage{}, state: &grouplog.State{}, role: role, lead: 2, now: now,
			activeState: &activeState{}, leaderState: &leaderState{leader: leaderDuties{pauses: pauses{quorumAt: now}}},
		}
	}
	return replica(raft.StateLeader), replica(raft.StateFollower)
}

// heartbeatAmong has the leader send a heartbeat while so many groups of its node are awake.
func heartbeatAmong(awake int32, leader, follower *Replica) {
	setActive(leader.host, awake)
	leader.now = leader.now.Add(time.Millisecond) // another step
	m := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1))}
	if leader.slow.announcePause(leader, m); !leader.heartbeats.isRedundant(m) {
		follower.slow.notePause(follower, m)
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
		before := leader.slow.ticksToSkip(leader)
		if setActive(leader.host, c.awake); leader.slow.ticksToSkip(leader) > before {
			t.Errorf("%d awake: a pause that was not announced", c.awake)
		}
		leader.heartbeats.noteAck(1, uint64(i))
		heartbeatAmong(c.awake, leader, follower)
		if l, f := leader.slow.ticksToSkip(leader), follower.slow.ticksToSkip(follower); l != c.skip || f != c.skip {
			t.Errorf("%d awake: the leader leaves out %d ticks, its follower %d, want %d", c.awake, l, f, c.skip)
		}
	}
}

// A follower that has missed the heartbeat learns the pause from an append. One that was overtaken does not shorten it.
func TestAppendsRepeatThePause(t *testing.T) {
	t.Parallel()
	leader, follower := leaderAndFollower()
	for _, c := range []struct{ sent, known uint8 }{{15, 15}, {5, 15}, {20, 20}} {
		m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: fixture.U64(2), Index: fixture.U64(7)}
		leader.slow.pause = c.sent
		leader.slow.repeatPause(leader, m)
		if follower.slow.notePause(follower, m); follower.slow.pause != c.known {
			t.Errorf("after an append with %d the pause is %d, want %d", c.sent, follower.slow.pause, c.known)
		}
	}
}

// A silent leader is noticed when the second heartbeat is due, and not up to a pause later.
func TestLastPauseIsShorter(t *testing.T) {
	t.Parallel()
	_, follower := leaderAndFollower()
	follower.slow.pause, follower.leaderContact.heardAt = 20, follower.now.Add(-3500*time.Millisecond)
	if n := follower.slow.ticksToSkip(follower); n != 4 {
		t.Errorf("%d ticks are left out, half a second before it is due", n)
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
	if n := leader.slow.ticksToSkip(leader); n != 9 {
		t.Errorf("%d ticks are left out", n)
	}
}

func TestWhatEndsAPause(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(leader, follower *Replica) *Replica{
		"the second heartbeat is due": func(_, g *Replica) *Replica { g.now = g.now.Add(2 * g.slow.pauseTime(g)); return g },
		"the disk is full":            func(_, g *Replica) *Replica { g.health.Stall(g.self, g.now, false); return g },
		"the leader wakes":            func(g, _ *Replica) *Replica { g.slow.pauseAfterRest(g, true); return g },
		"the leader hears nobody":     func(g, _ *Replica) *Replica { g.now = g.now.Add(g.silenceLimit()); return g },
		"heartbeats are rare anyway":  func(g, _ *Replica) *Replica { g.raftClock.factor = 3; return g },
	} {
		leader, follower := leaderAndFollower()
		heartbeatAmong(512, leader, follower)
		if n := change(leader, follower).slow.ticksToSkip(change(leader, follower)); n != 0 {
			t.Errorf("%s: %d ticks are left out", name, n)
		}
	}
}

// A learner, and one voter of five however often, are no majority.
func TestPausesNeedAMajority(t *testing.T) {
	t.Parallel()
	var p pauses
	for _, from := range []uint64{9, 2, 2, 9, 3} {
		if p.noteHeard(from, []uint64{1, 2, 3, 4, 5}, time.Unix(1, 0)); p.quorumAt.IsZero() == (from == 3) {
			t.Fatalf("after replica %d a majority was heard at %v", from, p.quorumAt)
		}
	}
}

// Heartbeats may still go out in the step that has deposed their leader.
func TestDeposedLeaderChoosesNoPause(t *testing.T) {
	t.Parallel()
	deposed, other := leaderAndFollower()
	deposed.role = raft.StateFollower
	if heartbeatAmong(512, deposed, other); deposed.slow.pause != 0 {
		t.Errorf("it waits %d ticks longer for its successor", deposed.slow.pause)
	}
}

// Members that have agreed to rest were not silent meanwhile, however long that was.
func TestRestIsNoSilence(t *testing.T) {
	t.Parallel()
	leader, follower := leaderAndFollower()
	heartbeatAmong(512, leader, follower)
	leader.leader.pauses.noteWord(1, map[id.Replica]id.Node{1: {}}, leader.now)
	leader.now = leader.now.Add(time.Hour)
	known := &tracker.Progress{RecentActive: true}
	if leader.slow.isActive(leader, 1, known) {
		t.Error("active after an hour without a word")
	}
	if leader.slow.pauseAfterRest(leader, false); !leader.slow.isActive(leader, 1, known) {
		t.Error("not active after an hour of rest")
	}
}

// TestCampaignIsNoAnswer: a voter that asks for votes does not hear its leader, which must not pause on its account.
func TestCampaignIsNoAnswer(t *testing.T) {
	t.Parallel()
	s := hostileStage(t, 3)
	s.now = s.now.Add(time.Second)
	if err := s.inStep(s.nodes[0], func(g *Replica) {
		before := g.leader.pauses.quorumAt
		g.onMessage(&raftpb.Message{Type: raftpb.MsgPreVote.Enum(), From: fixture.U64(2), To: fixture.U64(1), Term: fixture.U64(g.rn.term() + 1)}, s.nodes[1].id)
		if !g.leader.pauses.quorumAt.Equal(before) {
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
