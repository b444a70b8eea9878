package removal

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/majority"
)

// stalledReplica lists the node, and cannot apply its removal because the disk is full.
type stalledReplica struct {
	Structure  id.Structure `json:"structure"`
	Leaderless bool         `json:"leaderless,omitempty"`
}

// led returns those of the structures that have a working leader here.
func (s *Service) led(structures []id.Structure) []id.Structure {
	return slices.DeleteFunc(slices.Clone(structures), func(structure id.Structure) bool {
		st, held := s.Host.GroupStatus(structure)
		leads, works := held && st.IsLeader, !st.Failed && !st.DiskFull
		return !leads || !works
	})
}

// discountStalled takes the stalled replicas out of a sum if their leaders have answered. A leader that still lists the
// node is counted itself.
func discountStalled(left *nodestatus.Removal, answers []removalAnswer) {
	led := make(map[id.Structure]bool)
	for _, a := range answers {
		for _, structure := range a.Led {
			led[structure] = true
		}
	}
	for _, a := range answers {
		for _, r := range a.Stalled {
			if !led[r.Structure] {
				continue
			}
			if left.Listed--; r.Leaderless {
				left.Leaderless--
			}
		}
	}
}

// missingEvidence returns further entries for Removal.Unreached, where the CLI of every release looks. left is the
// sum of the answers. That no answer lists the node proves nothing if the caller is cut off from the nodes that do.
func missingEvidence(left nodestatus.Removal, answers []removalAnswer) (missing []string) {
	answers = slices.DeleteFunc(slices.Clone(answers), func(a removalAnswer) bool { return a.err != nil })
	answered := make(map[id.Node]bool, len(answers))
	for _, a := range answers {
		answered[a.from] = true
	}
	isDone := unfinished(left) == nil
	isStored := slices.ContainsFunc(answers, func(a removalAnswer) bool { return !a.Unstored })
	for _, a := range answers {
		// A full disk does not keep a removal open that the other nodes have completed.
		if a.Unstored && (!isDone || !isStored) {
			missing = append(missing, fmt.Sprintf("node %s: its disk is full", a.from))
		}
	}
	if isDone && !includesCatalog(answers, answered) {
		missing = append(missing, "a majority of the catalog's voters: they are down, or this node is cut off from them")
	}
	return missing
}

// includesCatalog reports whether a majority of the catalog's voters has answered.
func includesCatalog(answers []removalAnswer, answered map[id.Node]bool) bool {
	return slices.ContainsFunc(answers, func(a removalAnswer) bool {
		return majority.Among(a.CatalogVoters, func(voter id.Node) bool { return answered[voter] })
	})
}
