package clusterstatus

import (
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/placement"
)

// enoughVoters is how many voters survive the loss of one. The catalog asks for five, but needs no more than these.
const enoughVoters = 3

// hasSpareNodes reports whether the running nodes can take the votes of those that are down, in every structure.
func (d diagnosis) hasSpareNodes() bool {
	if d.structures == nil {
		return d.countCandidates(nil) >= enoughVoters
	}
	return !slices.ContainsFunc(d.structures, func(s Structure) bool {
		needed := countVoters(s.Members)
		if s.Catalog {
			needed = min(needed, enoughVoters)
		}
		missesVoter := slices.ContainsFunc(d.down(), func(n Node) bool { return s.votesOn(n.ID) })
		return missesVoter && d.countCandidates(s.pinned) < needed
	})
}

// countCandidates counts the running nodes that may vote in a structure with these pinned data centers.
func (d diagnosis) countCandidates(pinned []string) (count int) {
	allowed := placement.Options{PinnedDataCenters: pinned}
	for _, n := range d.nodes {
		if n.mayVote() && allowed.Allows(n.DataCenter) {
			count++
		}
	}
	return count
}

// describeHealing is a sentence that says when the leaders replace the voters on some nodes, or "" if that is unknown.
// It needs hasSpareNodes.
func (d diagnosis) describeHealing(nodes []Node) string {
	wait, hasVoters := time.Duration(0), false
	for _, s := range d.structures {
		for _, m := range s.Members {
			if m.Voter && slices.ContainsFunc(nodes, func(n Node) bool { return n.ID == m.Node }) {
				wait, hasVoters = max(wait, d.timeToReplace(m)), true
			}
		}
	}
	switch wait = wait.Round(time.Second); {
	case !hasVoters || d.replaceAfter == 0:
		return ""
	case wait == 0:
		return " The cluster is already moving the missing votes to other nodes."
	}
	return fmt.Sprintf(" Otherwise the cluster heals by itself in about %v, when it moves the missing votes to other nodes.", wait)
}

func (d diagnosis) timeToReplace(m Member) time.Duration {
	switch {
	case m.Lost:
		return 0
	case m.GiveUp.IsZero(): // its leader has not begun to count
		return d.replaceAfter
	}
	return m.GiveUp.Sub(d.at)
}
