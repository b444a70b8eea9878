package planner

import (
	"cmp"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/placement"
)

// isExposed reports whether the plan would survive the loss of a data center better than voters do.
func (v *View) isExposed(voters []id.Node) bool {
	opt := v.Options.Placement()
	return opt.Exposure(v.plan.Voters, v.usable) < opt.Exposure(voters, v.usable) ||
		placement.SpreadOf(v.plan.Voters, v.usable).DataCenters > placement.SpreadOf(voters, v.usable).DataCenters
}

// capVoters keeps an internal group at three voters where more would make it depend on a data center.
// Avoided nodes count, so that the number does not swing, and it never falls while a voter is away.
func (v *View) capVoters() {
	if !v.Internal || wishedVoters(v.Options) <= FewVoters {
		return
	}
	var voting []placement.Node
	for _, n := range v.Nodes {
		if !n.Leaving && !n.NonVoting {
			voting = append(voting, placement.Node{ID: n.ID, DataCenter: n.DataCenter})
		}
	}
	voters := v.Conf.GetVoters()
	away := slices.ContainsFunc(voters, func(r uint64) bool { _, live := v.where[v.Members[id.Replica(r)]]; return !live })
	if (len(voters) <= FewVoters || !away) && v.Options.Placement().SafestVoters(v.Structure, voting) == FewVoters {
		v.Options.Voters, v.capped = FewVoters, true
	}
}

// plansPreferredMajority reports whether the plan has its majority in the preferred data center.
func (v *View) plansPreferredMajority() bool {
	return v.Options.PreferredDataCenter != "" && v.lackOfMajority(v.plan.Voters) == 0
}

// lackOfMajority is how many more of the voters the preferred data center needs for a majority.
func (v *View) lackOfMajority(voters []id.Node) int {
	lack := majority.Of(len(voters))
	for _, n := range voters {
		lack -= score(v.isPreferred(n))
	}
	return max(lack, 0)
}

// compareForMajority is positive if only a would add to a planned majority in the preferred data center.
func (v *View) compareForMajority(a, b id.Node) int {
	if !v.plansPreferredMajority() {
		return 0
	}
	return cmp.Compare(score(v.isPreferred(a)), score(v.isPreferred(b)))
}
