package planner

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

// Fate says, for people, what comes of a member that the leader does not hear of:
// one that is lost; one that will be, since its time runs; or one that stays.
func (v *View) Fate(r id.Replica, lost, willBe bool) string {
	switch {
	case !lost && !willBe:
		return "its node is alive, so it is not replaced"
	case !slices.Contains(v.Voters, r) && lost && v.isLastCopy(r):
		return "it stays until its data center has another copy"
	case !slices.Contains(v.Voters, r):
		if lost {
			return "it is being removed"
		}
		return ""
	}
	others := func(of []id.Replica) []id.Replica {
		return slices.DeleteFunc(slices.Clone(of), func(o id.Replica) bool { return o == r })
	}
	if want := wishedVoters(v.Options); len(v.Voters) > want && (len(others(v.good)) >= want || !v.replaceable()) {
		return "it is dropped, since fewer voters are desired" // see lowerAsWished
	}
	keep := v.nodesOf(others(v.Voters))
	if _, ok := v.pick(keep); ok {
		if lost {
			return "it is being replaced"
		}
		return ""
	}
	stay, there, _ := v.remaining()
	want := placement.VoterTarget(len(stay), wishedVoters(v.Options))
	if len(stay) < len(v.Voters) && want >= FewVoters && len(others(there)) >= want {
		return "it is dropped, since a node leaves too and no other can take its place" // see lowerForLeaving
	}
	if node, rests := v.avoidedNode(keep); rests {
		return fmt.Sprintf("node %s did not get a replica in its place, and is asked again", node)
	}
	return "no node can take its place" + v.pinnedNote()
}
