package clusterstatus

import (
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/text/reason"
)

// Outage describes the voting nodes that are down. The command and the page show it once, in place of the many
// conditions that follow from it. The zero value explains nothing.
type Outage struct {
	Cause *Cause   // nil if no node is down
	Sites []string // the data centers whose voting nodes are all down

	down           []string // node IDs
	quorumLost     bool
	isOtherCluster bool
}

// FindOutage returns the outage that the nodes' states show. It returns none while keys or certificates are at fault,
// because those make running nodes look down. So does another cluster, which it returns as the cause.
func FindOutage(nodes []Node, conditions []Condition) Outage {
	var o Outage
	if slices.ContainsFunc(conditions, func(c Condition) bool { return c.Kind.IsAboutCredentials() }) {
		return o
	}
	if o.Cause = otherCluster(conditions); o.Cause != nil {
		o.isOtherCluster = true
		return o
	}
	nodes = withoutReplaced(nodes, conditions)
	running := make(map[string]bool)
	for _, n := range nodes {
		if n.State == Unreachable && n.IsDown() {
			o.down = append(o.down, n.ID)
			o.Sites = append(o.Sites, n.DataCenter)
		} else if !n.NonVoting {
			running[n.DataCenter] = true
		}
	}
	slices.Sort(o.Sites)
	o.Sites = slices.DeleteFunc(slices.Compact(o.Sites), func(site string) bool { return site == "" || running[site] })
	o.quorumLost = slices.ContainsFunc(conditions, func(c Condition) bool { return c.Kind == condition.NoQuorum && o.IsNamedIn(c.Cause) })
	o.Cause = diagnosis{nodes: nodes, conditions: conditions, quorumLost: o.quorumLost}.cause()
	if o.Cause != nil && slices.ContainsFunc(conditions, func(c Condition) bool { return c.Advises(reason.Promote) }) {
		o.Cause.Remedy = lostSiteRemedy
	}
	explainWait(o.Cause, conditions)
	return o
}

// withoutReplaced omits the nodes whose successors have taken over. Nodes from gossip have no count of their replicas,
// so a node also stays if a condition misses its votes.
func withoutReplaced(nodes []Node, conditions []Condition) []Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool {
		return n.isReplaced(nodes) && !slices.ContainsFunc(conditions, Outage{down: []string{n.ID}}.missesVotes)
	})
}

// missesVotes reports whether a condition is about the votes of a node that is down.
func (o Outage) missesVotes(c Condition) bool {
	switch c.Kind {
	case condition.VoterDown:
		return slices.Contains(o.down, c.Peer)
	case condition.NoQuorum, condition.GrowthBlocked:
		return o.IsNamedIn(c.Cause)
	}
	return false
}

// IsNamedIn reports whether a message has the ID of a node that is down.
func (o Outage) IsNamedIn(message string) bool {
	return slices.ContainsFunc(o.down, func(node string) bool { return node != "" && strings.Contains(message, node) })
}

// Explains reports whether a condition follows from the outage, so that it needs no remedy of its own.
func (o Outage) Explains(c Condition) bool {
	if o.isOtherCluster {
		return c.Advises(reason.OtherCluster)
	}
	siteLost := len(o.Sites) > 0
	switch c.Kind {
	case condition.NoCatalog, condition.NoReplica:
		return o.quorumLost || siteLost
	case condition.StandbyBehind, condition.StandbyMissing:
		return siteLost
	case condition.SiteDependency: // it is critical if the running nodes could avoid it
		return len(o.down) > 0 && !c.critical()
	case condition.ArchiveLagging:
		return o.quorumLost
	case condition.ArchiveFailed:
		return len(o.down) > 0 && c.Advises(reason.ArchiveQuorum)
	}
	return o.missesVotes(c)
}
