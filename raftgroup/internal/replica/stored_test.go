package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// Release 0.8 has left the mark on replicas of structures that nobody had opened. Their groups send no more appends.
func TestReplicaOfAnIdleGroupLearnsThatItIsCurrent(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aab", tune: func(c *hostenv.Config) { c.QuietAfter = 5 * time.Second }})
	s.must(s.inStep(s.node(3), func(g *Replica) { g.record.NeverCurrent, g.firstCatchUp = true, firstCatchUp{} }))
	s.await(time.Minute, "the group quiesces", func() bool { return s.status(1).Quiet && s.status(3).Quiet })
	if s.replica(3).record.NeverCurrent {
		t.Error("the replica still counts as a first copy")
	}
}

// farThirdVoter has its third node across a WAN link.
var farThirdVoter = layout{sites: "aab", tune: func(c *hostenv.Config) {
	self := nodeNumber(c.Node)
	c.Distant = func(other id.Node) bool { return (self == 3) != (nodeNumber(other) == 3) }
}}

// Messages for a node that is down wait for the dial, and arrive if the node starts meanwhile.
func TestAppendsThatWaitedForANodeDoNotMakeItCurrent(t *testing.T) {
	t.Parallel()
	t.Run("gossip knows that it is down", func(t *testing.T) {
		deliverWaitingAppends(t, func(s *scene) { s.unlisted = 3 })
	})
	t.Run("only a dial has failed", func(t *testing.T) {
		deliverWaitingAppends(t, func(s *scene) { s.node(1).host.PeerDown(s.node(3).id) })
	})
}

func deliverWaitingAppends(t *testing.T, noticeOutage func(*scene)) {
	s := newEmptyScene(t, farThirdVoter)
	noticeOutage(s)
	s.holds = []link{{to: 2}, {to: 3}}
	s.foundGroup()
	s.subscribe(1) // before the election ends, as a creator does
	s.holdOnly(link{to: 3})
	s.pass(time.Second)
	s.write(1, "early")
	s.write(1, "late")
	last := s.replica(1).state.Index

	s.unlisted = 0
	s.onSend = func(p *parcel) error {
		p.pinned = p.to == 3 && p.raft.GetType() == raftpb.MsgApp
		return nil
	}
	for _, p := range s.flight { // the link is slow, and the last append is still on it
		p.pinned = p.raft.GetIndex()+uint64(len(p.raft.GetEntries())) == last
	}
	s.holdOnly()
	s.pass(time.Second)
	if applied := s.replica(3).state.Index; applied >= last || !s.replica(3).record.NeverCurrent {
		t.Fatalf("the replica counts as current with %d of %d entries", applied, last)
	}

	s.onSend = nil
	for _, p := range s.flight {
		p.pinned = false
	}
	s.await(time.Second, "the replica is current", func() bool { return !s.replica(3).record.NeverCurrent })
	if applied := s.replica(3).state.Index; applied < last {
		t.Errorf("the replica counts as current with %d of %d entries", applied, last)
	}
}

func TestFoundingVoterIsCurrentWithoutAnyWrite(t *testing.T) {
	t.Parallel()
	for _, unlisted := range []int{0, 3} {
		s := newEmptyScene(t, farThirdVoter)
		s.unlisted = unlisted
		s.foundGroup()
		if s.pass(sceneTick); s.replica(3).record.NeverCurrent {
			t.Errorf("with node %d unlisted, the far voter still counts as a first copy", unlisted)
		}
	}
}
