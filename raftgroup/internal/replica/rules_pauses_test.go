package replica

import (
	"math"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// scenePause is the time between two heartbeats under slowHeartbeats: twice the shortest election timeout.
const scenePause = 20 * sceneTick

func slowHeartbeats(c *hostenv.Config) {
	c.ElectionTicks, c.SlowClockThreshold, c.SlowClockPause = 10, 1, int(scenePause/sceneTick)
}

// pausingScene has three voters, whose leader has just begun a full pause.
func pausingScene(t *testing.T) *scene {
	t.Helper()
	s := newScene(t, layout{sites: "aaa", tune: slowHeartbeats})
	s.pass(2 * scenePause)
	s.awaitHeartbeat(scenePause)
	return s
}

func (s *scene) awaitHeartbeat(limit time.Duration) {
	s.t.Helper()
	beats := s.watch(link{from: 1, to: 3}, raftpb.MsgHeartbeat)
	s.await(limit, "a heartbeat", func() bool { return beats.messages > 0 })
}

// When thousands of groups wake at once, answers are late. Heartbeats at the full rate would delay them further.
func TestWokenLeaderGoesOnPausing(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa", tune: func(c *hostenv.Config) { slowHeartbeats(c); c.QuietAfter = 3 * time.Second }})
	s.await(time.Minute, "quiescence", func() bool { return s.status(1).Quiet })
	s.pass(3 * scenePause)
	s.holdOnly(link{to: 1})
	s.write(1, "new")
	s.awaitHeartbeat(2 * sceneTick)
	beats := s.watch(link{from: 1, to: 3}, raftpb.MsgHeartbeat)
	if s.pass(scenePause / 2); beats.messages > 0 {
		t.Errorf("%d more heartbeats in half a pause", beats.messages)
	}
}

// A member sends this request when it has no leader or suspects it.
func TestWakeRequestEndsAPause(t *testing.T) {
	t.Parallel()
	s := pausingScene(t)
	s.must(s.node(3).Send(s.node(1).id, api.Message{Group: s.genesis.Group, From: 3, To: 1, Payload: encodeQuiet(grouppb.Quiet_WAKE, 0, 0)}))
	s.settle()
	s.awaitHeartbeat(2 * sceneTick)
}

// A follower that has campaigned in vain cannot propose until it hears from its leader.
func TestPreVoteEndsAPause(t *testing.T) {
	t.Parallel()
	s := pausingScene(t)
	s.campaign(3)
	s.write(3, "new")
	s.awaitState(2*sceneTick, 3, "first new")
}

// Only a tick retries an append that met a full queue.
func TestBacklogShortensAPause(t *testing.T) {
	t.Parallel()
	s := pausingScene(t)
	s.refuseAppends(3, math.MaxInt, api.ErrBusy)
	s.write(1, "new")
	s.expect(3, "first")
	s.onSend = nil
	s.awaitState(scenePause/4, 3, "first new")
}

// Followers suppress repeated acknowledgements. After a heartbeat they must not, or a loss would cost two pauses.
func TestLostAcknowledgementCostsOnePause(t *testing.T) {
	t.Parallel()
	s := pausingScene(t)
	s.pass(scenePause / 2)
	s.holdOnly(link{kind: "answers"})
	s.write(1, "new")
	s.loseHeld()
	s.holdOnly()
	s.expect(1, "first")
	s.awaitState(scenePause, 1, "first new")
}

// The leader omits the heartbeat after a write, so the follower has nothing to answer for two pauses. If gossip
// suspects its node too, that silence would begin its replacement.
func TestOmittedHeartbeatMakesNoMemberMissing(t *testing.T) {
	t.Parallel()
	for _, wait := range []time.Duration{0, scenePause} { // the leader reviews its members after every other pause
		s := pausingScene(t)
		s.pass(wait)
		s.write(1, "new")
		s.pass(scenePause)
		s.unlisted = 3
		if s.pass(scenePause); len(s.status(1).Missing) > 0 {
			t.Fatalf("missing: %+v", s.status(1).Missing)
		}
	}
}

// A follower that restarts in a busy group may get only appends. It must not campaign during the next pause.
func TestFollowerLearnsThePauseFromAppends(t *testing.T) {
	t.Parallel()
	s := pausingScene(t)
	s.holdOnly(link{from: 1, to: 3, kind: "rest"})
	s.restart(3)
	s.write(1, "new")
	s.expect(3, "first new")
	preVotes := s.watch(link{from: 3}, raftpb.MsgPreVote)
	if s.pass(scenePause * 3 / 2); preVotes.messages > 0 {
		t.Error("the follower has campaigned")
	}
}
