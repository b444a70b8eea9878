package statustext

import (
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/placement"
)

// otherSite returns the other data center if the voting nodes are in two, of which this node's is one. Otherwise it returns "".
func otherSite(s nodestatus.Status) (other string) {
	votesHere := false
	for _, n := range s.Nodes {
		switch {
		case n.NonVoting || n.Leaving || n.DataCenter == "":
		case placement.SameDataCenter(n.DataCenter, s.DataCenter):
			votesHere = true
		case other == "":
			other = n.DataCenter
		case !placement.SameDataCenter(n.DataCenter, other):
			return ""
		}
	}
	if !votesHere {
		return ""
	}
	return other
}

// neededSite returns site if a structure has no majority without its voters there, and otherwise "".
func neededSite(g nodestatus.Structure, site string) string {
	voters, there := 0, 0
	for _, m := range g.Members {
		if !m.Voter {
			continue
		}
		voters++
		if site != "" && placement.SameDataCenter(m.DataCenter, site) {
			there++
		}
	}
	if there == 0 || 2*there < voters {
		return ""
	}
	return site
}
