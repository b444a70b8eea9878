package commithint

import (
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
)

func TestReadNeedsTwoDifferentVoters(t *testing.T) {
	t.Parallel()
	conf := &raftpb.ConfState{Voters: []uint64{1, 2, 3}}
	for _, c := range []struct {
		leader, asker uint64
		want          bool
	}{{1, 2, true}, {1, 1, false}, {1, 4, false}, {4, 2, false}} {
		st := raft.BasicStatus{ID: c.leader, HardState: &raftpb.HardState{Term: fixture.U64(5)}, SoftState: raft.SoftState{RaftState: raft.StateLeader}}
		if got := ConfirmsRead(st, conf, 5, c.asker, 5); got != c.want {
			t.Errorf("replica %d confirms leader %d: %t", c.asker, c.leader, got)
		}
	}
}
