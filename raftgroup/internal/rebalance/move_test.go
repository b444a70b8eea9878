package rebalance

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Without the transfer, the leader leaves the joint configuration at its next look, and the group waits for an election.
func TestOutgoingLeaderTransfersJustAfterRaftForgotWhoIsActive(t *testing.T) {
	t.Parallel()
	for match, transfers := range map[uint64]bool{40: true, 39: false} {
		b := Rebalancer{jointSince: fixture.T0}
		g := pass{View: View{
			Now: fixture.T0.Add(transferRetry), Self: 1, LastIndex: 40,
			State:    &grouplog.State{Conf: &raftpb.ConfState{Voters: []uint64{2}, VotersOutgoing: []uint64{1}}},
			Progress: []Progress{{Replica: 2, Match: match, Current: true}},
		}}
		b.finishLeaderMove(&g)
		if got := slices.ContainsFunc(g.actions, func(a Action) bool { _, is := a.(TransferLeadership); return is }); got != transfers {
			t.Errorf("with a voter at index %d of 40: %v", match, g.actions)
		}
	}
}
