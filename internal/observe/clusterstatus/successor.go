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
		sameMachine := next.Name == n.Name && next.Address == n.Address && placement.SameDataCenter(next.DataCenter, n.DataCenter)
		mayVote := !next.NonVoting && !next.Leaving && !next.Drained
		return sameMachine && mayVote && !next.IsDown()
	})
}

// isReplaced reports whether a successor has taken over all replicas of the node, so that an operator has nothing to do.
func (n Node) isReplaced(nodes []Node) bool { return n.Replicas == 0 && n.HasSuccessor(nodes) }

// changedDirectories describes the nodes that have a successor and still have replicas, if there are any.
func changedDirectories(former []Node, quorumLost bool) Cause {
	if len(former) == 0 {
		return Cause{}
	}
	var machines []string
	for _, n := range former {
		if !slices.Contains(machines, n.Name) {
			machines = append(machines, n.Name)
		}
	}
	c := Cause{
		Text:   "Node " + machines[0] + " runs with another data directory, and structures still have replicas in its former one.",
		Remedy: "Mount the former volume if it still exists.",
	}
	if len(machines) > 1 {
		c.Text = "Nodes " + firstOf(machines, ", ") + " run with other data directories, and structures still have replicas in their former ones."
		c.Remedy = "Mount the former volumes if they still exist, together or the newest first."
	}
	if !quorumLost {
		c.Text += " When several machines change their directories, these replicas wait for ReplaceAfter, because a volume may only be late."
		c.Remedy += " If a volume is permanently gone, end the wait with " + removeCommands(former)
	}
	return c
}

// displacedNodes describes the nodes without a name at whose addresses other nodes run, if there are any.
func displacedNodes(former []Node, names NodeNames, quorumLost bool) Cause {
	if len(former) == 0 {
		return Cause{}
	}
	var labels []string
	for _, n := range former {
		labels = append(labels, names.inMessage(n.ID))
	}
	c := Cause{
		Text:   "Node " + labels[0] + " is down, and a node with another data directory runs at its address.",
		Remedy: "Mount the former volume if it still exists.",
	}
	if len(former) > 1 {
		c.Text = "Nodes " + firstOf(labels, ", ") + " are down, and nodes with other data directories run at their addresses."
		c.Remedy = "Mount the former volumes if they still exist, together or the newest first."
	}
	if !quorumLost {
		c.Remedy += " If a volume is permanently gone, run " + removeCommands(former)
	}
	return c
}

func removeCommands(nodes []Node) string {
	var commands []string
	for _, n := range nodes {
		commands = append(commands, "copycat remove-node -node "+n.ID+" DIR")
	}
	return firstOf(commands, " or ")
}
