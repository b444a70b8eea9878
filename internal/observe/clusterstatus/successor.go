package clusterstatus

import (
	"slices"

	"github.com/copycat-replication/copycat/placement"
)

// HasSuccessor reports whether the node is down, and one of nodes runs in its place and can take its votes: the same
// machine with another data directory. It is peers.View.IsSucceeded for the nodes of a status.
func (n Node) HasSuccessor(nodes []Node) bool {
	return n.IsDown() && n.Name != "" && slices.ContainsFunc(nodes, func(next Node) bool {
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
	var machines, commands []string
	for _, n := range former {
		if !slices.Contains(machines, n.Name) {
			machines = append(machines, n.Name)
		}
		commands = append(commands, "copycat remove-node -node "+n.ID+" DIR")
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
		c.Remedy += " If a volume is permanently gone, end the wait with " + firstOf(commands, " or ")
	}
	return c
}
