package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestLossyLeaderTransfersAgainAfterAFailedElection(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abc"})
	s.lossy, s.onSend = 1, func(p *parcel) error {
		if p.raft.GetType() == raftpb.MsgVote {
			return api.ErrBusy
		}
		return nil
	}
	s.await(5*time.Second, "the successor's term deposes node 1", func() bool { return s.leader() == nil })

	s.onSend = nil
	s.elect(1, 2, 3)
	s.await(5*time.Second, "another node leads", func() bool { return s.status(1).Leader > 1 })
}

// Where all links are poor, leadership would otherwise keep moving.
func TestLossyLeaderStaysWhenLeadershipHasComeBack(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abc"})
	s.lossy = 1
	s.await(5*time.Second, "another node leads", func() bool { return s.status(1).Leader > 1 })

	successor := s.node(int(s.status(1).Leader))
	s.must(s.inStep(successor, func(g *Replica) { g.rn.TransferLeader(1) }))
	s.await(time.Second, "node 1 leads again", func() bool { return s.status(1).Leader == 1 })
	if s.pass(10 * time.Second); s.leader() != s.node(1) {
		t.Error("node 1 has transferred leadership again")
	}
}
