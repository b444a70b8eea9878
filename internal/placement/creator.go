package placement

import (
	"slices"

	"github.com/copycat-replication/copycat/id"
)

// CandidatesFor is Candidates for a structure that creator creates; the first candidate leads first.
// With several data centers, the creator's counts as preferred unless the options name one, or list data
// centers for the voters. With a list, the creator's data center leads first if it gets a vote. If the creator
// is among nodes, it also takes its data center's first vote where that costs no spread, because it
// would otherwise need a learner for its subscription.
func CandidatesFor(creator Node, structure id.Structure, nodes []Node, opt Options, silent []id.Node) []id.Node {
	if !slices.ContainsFunc(nodes, func(n Node) bool { return !SameDataCenter(n.DataCenter, creator.DataCenter) }) {
		return Candidates(structure, nodes, opt, silent)
	}
	hasPreferred := slices.ContainsFunc(nodes, func(n Node) bool { return n.prefers(opt) })
	hasList := len(opt.Listed(nodes)) > 0
	if !hasPreferred && !hasList {
		opt.PreferredDataCenter = creator.DataCenter
	}
	picked := Candidates(structure, nodes, opt, silent)
	first := picked[:min(len(picked), VoterTarget(DefaultVoters, opt.Voters))]
	local := slices.IndexFunc(first, func(n id.Node) bool { return SameDataCenter(find(n, nodes).DataCenter, creator.DataCenter) })
	if local > 0 && !hasPreferred && hasList {
		first[0], first[local], local = first[local], first[0], 0
	}
	if local < 0 || !slices.Contains(picked, creator.ID) {
		return picked
	}
	swapped := slices.Clone(first)
	if i := slices.Index(swapped, creator.ID); i >= 0 {
		swapped[i] = swapped[local]
	}
	if swapped[local] = creator.ID; Better(swapped, first, nodes) {
		return picked
	}
	return append(swapped, picked...)
}
