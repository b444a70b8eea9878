package placement

import (
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
)

// Exposure ranks what the loss of one data center can do to a group. Lower is safer.
type Exposure uint8

// The exposures.
const (
	NotExposed         Exposure = iota // the group survives the loss of any data center
	ExposedToPreferred                 // it needs only Options.PreferredDataCenter
	Exposed                            // it needs another data center
)

// Indispensable returns the sorted keys of the data centers whose loss would leave no majority of the
// voters. A voter that is not among nodes counts as down.
func Indispensable(voters []id.Node, nodes []Node) (keys []string) {
	up := make([]string, 0, len(voters))
	for _, v := range voters {
		if n := find(v, nodes); n != nil {
			up = append(up, DataCenterKey(n.DataCenter))
		}
	}
	slices.Sort(up)
	for first, next := 0, 0; first < len(up); first = next {
		for next < len(up) && up[next] == up[first] {
			next++
		}
		if len(up)-(next-first) < majority.Of(len(voters)) {
			keys = append(keys, up[first])
		}
	}
	return keys
}

// Exposure ranks voters by their Indispensable data centers.
func (o Options) Exposure(voters []id.Node, nodes []Node) Exposure {
	switch keys := Indispensable(voters, nodes); {
	case len(keys) == 0:
		return NotExposed
	case len(keys) == 1 && o.PreferredDataCenter != "" && SameDataCenter(keys[0], o.PreferredDataCenter):
		return ExposedToPreferred
	}
	return Exposed
}

// BestExposure is the Exposure of the plan for these options.
func (o Options) BestExposure(structure id.Structure, nodes []Node) Exposure {
	o.Voters = VoterTarget(len(nodes), o.Voters)
	return o.Exposure(Choose(structure, nodes, o).Voters, nodes)
}

// SafestVoters is o.Voters, or three if those are less exposed. On data centers of three, one and one
// nodes, five voters need the first data center, and three need none.
func (o Options) SafestVoters(structure id.Structure, nodes []Node) int {
	few := o
	few.Voters = DefaultVoters
	if o.Voters > few.Voters && few.BestExposure(structure, nodes) < o.BestExposure(structure, nodes) {
		return few.Voters
	}
	return o.Voters
}
