package clusterstatus

import (
	"slices"

	"github.com/copycat-replication/copycat/internal/placement"
)

// HasSuccessor reports whether the node is down, and one of nodes runs in its place and can take its votes: the same
// machine with another data directory. It is peers.View.IsSucceeded for the nodes of a status.
func (n Node) HasSuccessor(nodes []Node) bool { return n.Name != "" && n.isDisplaced(nodes) }

// isDisplaced is HasSuccessor, also for nodes without names. It is peers.View.IsDisplaced for the nodes of a status.
func (n Node) isDisplaced(nodes []Node) bool {
	return n.IsDown() && n.Address != "" && slices.ContainsFunc(nodes, func(next Node) bool {
		return n.sharesMachine(next) && next.mayVote()
	})
}

func (n Node) sharesMachine(o Node) bool {
	return o.Name == n.Name && o.Address == n.Address && placement.SameDataCenter(o.DataCenter, n.DataCenter)
}

// isReplaced reports whether a successor has taken over all replicas of the node, so that an operator has nothing to do.
// That stays so while the successor is down. Of a machine's data directories without replicas, the newest one counts.
func (n Node) isReplaced(nodes []Node) bool {
	if n.Replicas > 0 || n.Name == "" || n.Address == "" || !n.IsDown() {
		return false
	}
	return n.HasSuccessor(nodes) || slices.ContainsFunc(nodes, func(next Node) bool {
		isNewer := next.ID > n.ID // an ID begins with the time of its creation
		return n.sharesMachine(next) && next.IsDown() && !next.NonVoting && (next.Replicas > 0 || isNewer)
	})
}

// changedDirectories describes the nodes that have a successor and still have replicas.
func (d diagnosis) changedDirectories(former []Node) Cause {
	var machines []string
	for _, n := range former {
		if !slices.Contains(machines, n.Name) {
			machines = append(machines, n.Name)
		}
	}
	c := Cause{
		Text:   "Node " + machines[0] + " runs with another data directory, and structures still have replicas in its former one.",
		Remedy: "Mount the former volume of " + machines[0] + " if it still exists.",
	}
	if len(machines) > 1 {
		c.Text = "Nodes " + firstOf(machines, ", ") + " run with other data directories, and structures still have replicas in their former ones."
		c.Remedy = "Mount the former volumes of " + firstOf(machines, ", ") + " if they still exist, together or the newest first."
	}
	if !d.quorumLost {
		c.Text += " When several machines change their directories, these replicas wait for ReplaceAfter, because a volume may only be late."
		c.Remedy += " If a volume is permanently gone, end the wait with " + d.removeCommands(former)
	}
	return c
}

// displacedNodes describes the nodes without a name at whose addresses other nodes run.
func (d diagnosis) displacedNodes(former []Node) Cause {
	c := Cause{
		Text:   "Node " + d.inText(former) + " is down, and a node with another data directory runs at its address.",
		Remedy: "Mount the former volume of " + d.inRemedy(former) + " if it still exists.",
	}
	if len(former) > 1 {
		c.Text = "Nodes " + d.inText(former) + " are down, and nodes with other data directories run at their addresses."
		c.Remedy = "Mount the former volumes of " + d.inRemedy(former) + " if they still exist, together or the newest first."
	}
	if !d.quorumLost {
		c.Remedy += " If a volume is permanently gone, run " + d.removeCommands(former)
	}
	return c
}

// hasNamesake reports whether one node that can take the votes of n runs under its name, at any address.
func (d diagnosis) hasNamesake(n Node) bool {
	namesakes := slices.DeleteFunc(slices.Clone(d.nodes), func(o Node) bool {
		return o.Name != n.Name || !o.mayVote() || !placement.SameDataCenter(o.DataCenter, n.DataCenter)
	})
	if n.Name == "" || len(namesakes) != 1 {
		return false
	}
	return !slices.ContainsFunc(d.structures, func(s Structure) bool { return s.votesOn(n.ID) && s.votesOn(namesakes[0].ID) })
}

// renewedNodes describes the nodes that have a namesake at another address.
func (d diagnosis) renewedNodes(former []Node) Cause {
	c := Cause{
		Text:   "Node " + d.inText(former) + " is down, and a node of that name runs at another address with another data directory.",
		Remedy: "If the data directory of " + d.inRemedy(former) + " still exists, start a node on it.",
	}
	if len(former) > 1 {
		c.Text = "Nodes " + d.inText(former) + " are down, and nodes of these names run at other addresses with other data directories."
		c.Remedy = "If the data directories of " + d.inRemedy(former) + " still exist, start nodes on them."
	}
	if !d.quorumLost {
		c.Remedy += " If a directory is permanently gone, run " + d.removeCommands(former)
	}
	return c
}
