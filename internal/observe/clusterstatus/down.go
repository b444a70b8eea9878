package clusterstatus

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/copycat-replication/copycat/internal/observe/condition"
)

// diagnosis has the facts from which the advice about the voting nodes that are down follows.
type diagnosis struct {
	nodes      []Node
	conditions []Condition
	structures []Structure // nil for nodes from gossip, which have no count of their replicas either
	quorumLost bool

	// These are zero for nodes from gossip.
	at           time.Time
	replaceAfter time.Duration
}

// absence says what is known about a node that is down. A Cause describes the nodes in this order.
type absence int

const (
	foreign   absence = iota // a node of another cluster answers at its address
	stopped                  // nothing more is known
	succeeded                // see Node.HasSuccessor
	displaced                // see Node.isDisplaced
	renewed                  // see diagnosis.hasNamesake
	vacated                  // it has no replicas
)

func (d diagnosis) classify(n Node) absence {
	switch {
	case d.foreignAddress(n) != "":
		return foreign
	case d.structures != nil && n.Replicas == 0 && !d.quorumLost: // the other side of a partition may know more
		return vacated
	case n.HasSuccessor(d.nodes):
		return succeeded
	case n.isDisplaced(d.nodes):
		return displaced
	case d.hasNamesake(n):
		return renewed
	}
	return stopped
}

func (d diagnosis) down() []Node {
	return slices.DeleteFunc(slices.Clone(d.nodes), func(n Node) bool { return n.State != Unreachable || !n.IsDown() })
}

// cause returns nil if no voting node is down. Each part of its remedy names the nodes that it is about.
func (d diagnosis) cause() *Cause {
	absent := make(map[absence][]Node)
	for _, n := range d.down() {
		kind := d.classify(n)
		absent[kind] = append(absent[kind], n)
	}
	if len(absent) == 0 {
		return nil
	}
	c := new(Cause)
	for kind, describe := range []func([]Node) Cause{
		foreign: d.foreignNodes, stopped: d.stoppedNodes, succeeded: d.changedDirectories,
		displaced: d.displacedNodes, renewed: d.renewedNodes, vacated: d.vacatedNodes,
	} {
		if nodes := absent[absence(kind)]; len(nodes) > 0 {
			part := describe(nodes)
			c.Text, c.Remedy = strings.TrimSpace(c.Text+" "+part.Text), strings.TrimSpace(c.Remedy+" "+part.Remedy)
		}
	}
	if d.quorumLost {
		c.Remedy += " Only if their disks are lost, see copycat recover -h."
	}
	if n := d.countElections(); n > 0 {
		c.Text += " An election is running in " + english.Plural(n, "structure", "") + "."
	}
	return c
}

// countElections counts the structures that have a quorum and no leader. It is 0 once a node reports that elections fail.
func (d diagnosis) countElections() (n int) {
	hasFailed := func(c Condition) bool { return c.Kind == condition.NoQuorum || c.Kind == condition.AwaitingOtherSite }
	if slices.ContainsFunc(d.conditions, hasFailed) {
		return 0
	}
	for _, s := range d.structures {
		if s.State == NoLeader {
			n++
		}
	}
	return n
}

// foreignAddress returns the address of n at which a node of another cluster answers, or "".
// Once gossip has forgotten n, only its host is known.
func (d diagnosis) foreignAddress(n Node) string {
	host, _, _ := net.SplitHostPort(n.Address)
	for _, c := range d.conditions {
		peerHost, _, err := net.SplitHostPort(c.Peer)
		switch {
		case c.Kind != condition.WrongCluster:
		case c.Peer == n.ID:
			return n.Address
		case err != nil:
		case c.Peer == n.GossipAddress, n.GossipAddress == "" && peerHost == host:
			return c.Peer
		}
	}
	return ""
}

// foreignNodes describes the nodes at whose addresses another cluster answers. They cannot be started there.
func (d diagnosis) foreignNodes(nodes []Node) Cause {
	var addresses []string
	for _, n := range nodes {
		if address := d.foreignAddress(n); !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	where := firstOf(addresses, ", ")
	return Cause{
		Text: fmt.Sprintf("Another cluster answers at %s (%s), in place of %s.", where, condition.WrongCluster, d.inText(nodes)),
		Remedy: "If a node at " + where + " has founded a cluster by mistake, stop it. Then start it on the data directory of " + d.inRemedy(nodes) +
			", or, if that is lost, with an empty directory and peers. If the other cluster belongs there, correct PeersToContact.",
	}
}

// stoppedNodes describes the nodes that are down and have no successor.
// It names their addresses, because a node that advertises an address of another network looks just the same.
func (d diagnosis) stoppedNodes(nodes []Node) Cause {
	var addresses []string
	for _, n := range nodes {
		if n.Address != "" {
			addresses = append(addresses, n.Address)
		}
	}
	c, subject := Cause{Text: "Node " + d.inText(nodes) + " is stopped or cut off.", Remedy: "Start or reconnect " + d.inRemedy(nodes) + "."}, "it"
	if len(nodes) > 1 {
		c.Text, subject = fmt.Sprintf("%d nodes are stopped or cut off: %s.", len(nodes), d.inText(nodes)), "one of them"
	}
	if len(addresses) > 0 {
		c.Remedy += " If " + subject + " runs, check its Hostname: nothing answers at " + firstOf(addresses, ", ") + "."
	}
	switch {
	case d.quorumLost:
	case d.hasSpareNodes():
		c.Remedy += " If " + subject + " is permanently gone, run " + d.removeCommands(nodes) + d.describeHealing(nodes)
	default:
		c.Remedy += " If " + subject + " is permanently gone, first add a new node to replace it, and then run copycat remove-node."
	}
	return c
}

// vacatedNodes describes the nodes that are down and have no replicas.
func (d diagnosis) vacatedNodes(nodes []Node) Cause {
	c, subject := Cause{Text: "Node " + d.inText(nodes) + " is stopped or cut off, and no structure has a replica on it."}, "it"
	if len(nodes) > 1 {
		c.Text = fmt.Sprintf("%d nodes are stopped or cut off, and no structure has a replica on them: %s.", len(nodes), d.inText(nodes))
		subject = "one of them"
	}
	start := "Start or reconnect " + d.inRemedy(nodes)
	switch {
	case slices.ContainsFunc(d.down(), func(n Node) bool { return n.Replicas > 0 }) && !d.hasSpareNodes(): // a replacement may be among nodes
		c.Remedy = start + " too, if possible. Removing a node without replicas restores no voter."
	case d.isOnlyFault():
		c.Remedy = start + ". If it is permanently gone, only one step is left: " + d.removeCommands(nodes)
	default:
		c.Remedy = start + ". If " + subject + " is permanently gone, run " + d.removeCommands(nodes)
	}
	return c
}

// isOnlyFault reports whether the cluster would be healthy without its one unreachable node.
func (d diagnosis) isOnlyFault() bool {
	unreachable := slices.DeleteFunc(slices.Clone(d.nodes), func(n Node) bool { return n.State != Unreachable })
	allAvailable := !slices.ContainsFunc(d.structures, func(s Structure) bool { return s.State != Available })
	return len(unreachable) == 1 && len(d.conditions) == 0 && allAvailable
}

// removeCommands ends a sentence with the command that removes each of nodes.
func (d diagnosis) removeCommands(nodes []Node) string {
	names := UniqueNames(d.nodes)
	return listNodes(nodes, " or ", func(n Node) string {
		command := "copycat remove-node -node " + n.ID + " DIR"
		if len(nodes) > 1 && names[n.ID] != "" {
			command += " (for " + names[n.ID] + ")"
		}
		return command
	}) + condition.WhereDir + "."
}

func (d diagnosis) inText(nodes []Node) string {
	names := UniqueNames(d.nodes)
	return listNodes(nodes, ", ", func(n Node) string { return names.inMessage(n.ID) })
}

func (d diagnosis) inRemedy(nodes []Node) string {
	return listNodes(nodes, ", ", UniqueNames(d.nodes).inRemedy)
}

func listNodes(nodes []Node, separator string, describe func(Node) string) string {
	var items []string
	for _, n := range nodes {
		items = append(items, describe(n))
	}
	return firstOf(items, separator)
}
