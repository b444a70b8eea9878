package replica

import (
	"bytes"
	"cmp"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// laggingVoterScene has lost its leader, whose last two entries node 3 lacks.
func laggingVoterScene(t *testing.T) *scene {
	t.Helper()
	s := newScene(t, layout{sites: "abc"})
	s.holdOnly(link{to: 3})
	s.write(1, "a", "b")
	s.loseHeld()
	s.isolate(1)
	s.holdOnly()
	return s
}

// A rejected probe would cost every failover a round trip.
func TestFirstAppendCarriesWhatAVoterLacks(t *testing.T) {
	t.Parallel()
	s := laggingVoterScene(t)
	s.onSend = func(p *parcel) error {
		if p.raft.GetType() == raftpb.MsgAppResp && p.raft.GetReject() {
			t.Errorf("node %d has rejected the append after index %d", p.from, p.raft.GetIndex())
		}
		return nil
	}
	s.elect(2, 3)
	s.expect(3, "first a b")
}

// Otherwise the change would wait until the probe is answered.
func TestFirstAppendCarriesTheNewLeadersChanges(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abc"})
	s.isolate(1)
	s.write(2, "pending")
	var first *raftpb.Message
	s.onSend = func(p *parcel) error {
		if p.raft.GetType() == raftpb.MsgApp && p.to == 3 {
			first = cmp.Or(first, p.raft)
		}
		return nil
	}
	s.elect(2, 3)
	if !slices.ContainsFunc(first.GetEntries(), func(e *raftpb.Entry) bool { return bytes.Contains(e.GetData(), []byte("pending")) }) {
		t.Errorf("the first append is %v", first)
	}
}

// The vote's number only chooses the probe. If it counted as an acknowledgement, the leader could commit alone.
func TestVoteAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	s := laggingVoterScene(t)
	s.refuseAppends(3, 100, api.ErrBusy)
	s.elect(2, 3)
	s.must(s.inStep(s.node(2), func(g *Replica) {
		if match := g.rn.matches()[3]; match != 0 {
			t.Errorf("the leader counts index %d for a voter that has acknowledged nothing", match)
		}
	}))
}

func TestNobodyWaitsForTheTurnOfAVoterThatIsDown(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		lose  func(*scene)
		waits bool
	}{
		"it runs":                 {func(*scene) {}, true},
		"gossip has given it up":  {func(s *scene) { s.unlisted = 2 }, false},
		"its connection broke":    {func(s *scene) { s.replica(3).host.Disconnections.Add(s.node(2).id) }, false},
		"it refuses a connection": {func(s *scene) { s.replica(3).host.Refusals.Refused(s.node(2).id, s.now) }, false},
	} {
		s := newScene(t, layout{sites: "abcde"})
		c.lose(s)
		s.pass(time.Second)
		s.isolate(1)
		preVotes := s.watch(link{from: 3, to: 4}, raftpb.MsgPreVote)
		s.must(s.inStep(s.node(3), func(g *Replica) {
			g.host.Refusals.Refused(s.node(1).id, g.now)
			g.earlyCampaign.suspectLeader(g)
		}))
		if s.settle(); (preVotes.messages == 0) != c.waits {
			t.Errorf("%s: node 3 has sent %d pre-votes at once", name, preVotes.messages)
		}
	}
}

// Node 2 is cut off together with the leader. Gossip still lists it, and its connections neither break nor are refused.
func TestNobodyWaitsForTheTurnOfASilentVoter(t *testing.T) {
	t.Parallel()
	for _, isMonitored := range []bool{true, false} {
		s := newScene(t, layout{sites: "abcde", tune: func(c *hostenv.Config) {
			c.ElectionTicks = 30 // a distant node is suspected after a third of that
			c.Distant = func(n id.Node) bool { return nodeNumber(n) == 2 }
			c.RTT = func(id.Node) (time.Duration, bool) { return time.Millisecond, true }
		}})
		s.isolate(1, 2)
		if isMonitored {
			s.replica(3).host.Silence.Follow(s.node(2).id)
		}
		s.pass(2 * time.Second)
		preVotes := s.watch(link{from: 3, to: 4}, raftpb.MsgPreVote)
		s.must(s.inStep(s.node(3), func(g *Replica) {
			g.host.Refusals.Refused(s.node(1).id, g.now)
			g.earlyCampaign.suspectLeader(g)
		}))
		if s.settle(); (preVotes.messages > 0) != isMonitored {
			t.Errorf("node 3 has noticed the silence: %t, and has sent %d pre-votes at once", isMonitored, preVotes.messages)
		}
	}
}
