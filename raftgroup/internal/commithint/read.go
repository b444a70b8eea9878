package commithint

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// ConfirmsRead reports whether a ReadIndex request alone confirms the leader. The asker was in term when the read
// began. If it forms a majority with the leader, which still is in that term, no later term had committed anything
// by then. st must be Raft's current status. conf and appliedTerm are those of the applied state.
func ConfirmsRead(st raft.BasicStatus, conf *raftpb.ConfState, appliedTerm, asker, term uint64) bool {
	if st.RaftState != raft.StateLeader || st.GetTerm() != term {
		return false
	}
	if appliedTerm != term {
		return false // without an entry of its own term, a leader does not know what is committed
	}
	voters := conf.GetVoters()
	twoVoters := asker != st.ID && slices.Contains(voters, asker) && slices.Contains(voters, st.ID)
	return twoVoters && TwoVotersSuffice(conf)
}

// TwoVotersSuffice reports whether any two voters are a quorum.
func TwoVotersSuffice(conf *raftpb.ConfState) bool {
	voters := conf.GetVoters()
	return len(voters) <= 3 && !grouplog.IsJoint(conf)
}
