package planner

import (
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// StandbyObstacle says why a group with these options has no copy in one of the sites, or returns "".
// sites is as in View.Sites.
func StandbyObstacle(o grouplog.Options, sites map[id.Node]string) string {
	switch {
	case wishedVoters(o) == 1:
		return "it has one voter"
	case o.DataCenters == 1:
		return "it is confined to one data center"
	case len(o.PinnedDataCenters) == 0:
		return ""
	}
	for _, site := range sites {
		if !o.Placement().Allows(site) {
			return "it is pinned to " + strings.Join(o.PinnedDataCenters, ", ")
		}
	}
	return ""
}

// isLastCopy reports whether a member must stay because its site could not be promoted without it.
//
// A removed replica deletes itself as soon as it reaches its leader again. After a long partition that would
// happen before the site has a new copy. So a member that is unreachable stays, as a learner, until another
// one in its site has caught up. A reachable learner stays until its site has a voter.
func (v *View) isLastCopy(r id.Replica) bool {
	node := v.Members[r]
	site := v.Sites[node]
	if site == "" || v.Absent[r] || v.Stopped[r] || v.Removed[r] || v.where[node].Leaving {
		return false
	}
	for other, n := range v.Members {
		replaces := v.Lost[r] && v.CaughtUp[other] || !v.Lost[r] && slices.Contains(v.good, other)
		if other != r && v.Sites[n] == site && replaces {
			return false
		}
	}
	return true
}

// dismiss is the change that takes the vote from a voter that has to go. next are the voters after that change.
// A site's last copy becomes a learner, whether its node is lost or drained.
func (v *View) dismiss(r id.Replica, next []id.Replica) *raftpb.ConfChangeSingle {
	takesOver := func(other id.Replica) bool {
		return !slices.Contains(v.Voters, other) && v.Sites[v.Members[other]] == v.Sites[v.Members[r]]
	}
	if v.isLastCopy(r) && !slices.ContainsFunc(next, takesOver) {
		return SingleChange(raftpb.ConfChangeAddLearnerNode, r)
	}
	return SingleChange(raftpb.ConfChangeRemoveNode, r)
}
