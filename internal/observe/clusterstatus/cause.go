package clusterstatus

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/text/reason"
)

// maxNamedNodes bounds the nodes that a Cause lists.
const maxNamedNodes = 5

// lostSiteRemedy is the remedy of a Cause that a promotion would end.
const lostSiteRemedy = "Start or reconnect them. If their site is lost, see copycat promote -h."

// Cause is a fault that no node can report about itself, and from which conditions on other nodes follow.
type Cause struct {
	Text   string `json:"text"`
	Remedy string `json:"remedy"`
}

// downNodes returns the Cause for the voting nodes that are down, or nil. isVacated reports whether a node is known to
// have no replicas left. Without a quorum that is in doubt, because the other side of a partition may know more.
func downNodes(nodes []Node, quorumLost bool, isVacated func(Node) bool) *Cause {
	var stopped, vacated, succeeded, displaced []Node
	names := UniqueNames(nodes)
	for _, n := range nodes {
		switch {
		case n.State != Unreachable || !n.IsDown():
		case !quorumLost && isVacated(n):
			vacated = append(vacated, n)
		case n.HasSuccessor(nodes):
			succeeded = append(succeeded, n)
		case n.isDisplaced(nodes):
			displaced = append(displaced, n)
		default:
			stopped = append(stopped, n)
		}
	}
	if len(stopped)+len(vacated)+len(succeeded)+len(displaced) == 0 {
		return nil
	}
	c := new(Cause)
	for _, part := range []Cause{
		stoppedNodes(stopped, names, quorumLost), vacatedNodes(vacated, names),
		changedDirectories(succeeded, quorumLost), displacedNodes(displaced, names, quorumLost),
	} {
		c.Text, c.Remedy = strings.TrimSpace(c.Text+" "+part.Text), strings.TrimSpace(c.Remedy+" "+part.Remedy)
	}
	if quorumLost {
		c.Remedy += " Only if their disks are lost, see copycat recover -h."
	}
	return c
}

// stoppedNodes describes the nodes that are down and have no successor, if there are any.
// It names their addresses, because a node that advertises an address of another network looks just the same.
func stoppedNodes(stopped []Node, names NodeNames, quorumLost bool) Cause {
	if len(stopped) == 0 {
		return Cause{}
	}
	var labels, addresses []string
	for _, n := range stopped {
		labels = append(labels, names.inMessage(n.ID))
		if n.Address != "" {
			addresses = append(addresses, n.Address)
		}
	}
	c := Cause{Text: "Node " + labels[0] + " is stopped or cut off.", Remedy: "Start or reconnect it."}
	if len(labels) > 1 {
		c = Cause{Text: fmt.Sprintf("%d nodes are stopped or cut off: %s.", len(labels), firstOf(labels, ", ")), Remedy: "Start or reconnect them."}
	}
	if len(addresses) > 0 {
		c.Remedy += " If a node runs, check its Hostname: nothing answers at " + firstOf(addresses, ", ") + "."
	}
	if !quorumLost {
		c.Remedy += " If a node is permanently gone, first add a new node to replace it, and then run copycat remove-node."
	}
	return c
}

// vacatedNodes describes the nodes that are down and have no replicas, if there are any.
func vacatedNodes(vacated []Node, names NodeNames) Cause {
	var labels []string
	for _, n := range vacated {
		labels = append(labels, names.inMessage(n.ID))
	}
	switch len(vacated) {
	case 0:
		return Cause{}
	case 1:
		return Cause{
			Text:   "Node " + labels[0] + " is stopped or cut off, and no structure has a replica on it.",
			Remedy: "Start or reconnect it. If it is permanently gone, only one step is left: " + removeCommands(vacated),
		}
	}
	return Cause{
		Text:   fmt.Sprintf("%d nodes are stopped or cut off, and no structure has a replica on them: %s.", len(labels), firstOf(labels, ", ")),
		Remedy: "Start or reconnect them. For each that is permanently gone, only one step is left: " + removeCommands(vacated),
	}
}

// firstOf joins the first maxNamedNodes items.
func firstOf(items []string, separator string) string {
	if len(items) > maxNamedNodes {
		items = append(items[:maxNamedNodes:maxNamedNodes], "…")
	}
	return strings.Join(items, separator)
}

// explainWait adds to the cause of an outage that a site waits. Nodes that do not wait know nothing of that, so it
// also replaces their remedies. down may be nil.
func explainWait(down *Cause, conditions []Condition) {
	if down == nil || !slices.ContainsFunc(conditions, func(c Condition) bool { return c.Advises(reason.Resume) }) {
		return
	}
	down.Text += " This data center has restarted, and waits to learn whether the other one has taken over."
	down.Remedy = sentence(condition.ResumeRemedy)
	for i, c := range conditions {
		if c.Kind.FollowsFromWait() {
			conditions[i].Remedy, conditions[i].RemedyCode = condition.ResumeRemedy, reason.Resume
		}
	}
}

func sentence(remedy string) string { return strings.ToUpper(remedy[:1]) + remedy[1:] + "." }

// otherCluster returns the Cause for a node whose peers look stopped because they belong to another cluster, or nil.
// A standby site that could be promoted gets that advice instead.
func otherCluster(conditions []Condition) *Cause {
	i := slices.IndexFunc(conditions, func(c Condition) bool { return c.Kind == condition.WrongCluster && c.Advises(reason.OtherCluster) })
	if i < 0 || slices.ContainsFunc(conditions, func(c Condition) bool { return c.Advises(reason.Promote) }) {
		return nil
	}
	return &Cause{
		Text:   "Another cluster runs in place of this one: " + conditions[i].Cause + ".",
		Remedy: sentence(condition.OtherClusterRemedy),
	}
}

// blameCredentials returns the Cause for keys or certificates that keep nodes apart, or nil. It also replaces the
// remedies of the consequences, whose nodes may not know the cause.
func (c *Cluster) blameCredentials() *Cause {
	faults := slices.DeleteFunc(slices.Clone(c.Conditions), func(o Condition) bool { return !o.Kind.IsAboutCredentials() })
	affected := c.Totals.Degraded+c.Totals.Unavailable > 0 || slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.State == Unreachable })
	for i, o := range c.Conditions {
		if len(faults) > 0 && o.Kind.FollowsFromCredentials() {
			c.Conditions[i].Remedy, c.Conditions[i].RemedyCode, affected = condition.CredentialsRemedy, "", true
		}
	}
	if len(faults) == 0 || !affected {
		return nil
	}
	first := slices.MinFunc(faults, func(a, b Condition) int { return a.Kind.Rank() - b.Kind.Rank() })
	return &Cause{
		Text:   fmt.Sprintf("Keys or certificates keep nodes from connecting. Node %s reports: %s.", UniqueNames(c.Nodes).inMessage(first.Node), first.Cause),
		Remedy: "Correct them: " + first.Remedy + ".",
	}
}

// NodeLabel is what people read for a node: its name, or else its host and data center, or "" if neither is known.
func NodeLabel(name, address, dataCenter string) string {
	host := strings.TrimSuffix(address, ":11983") // any other port may be all that tells two nodes apart
	if name != "" || host == "" || dataCenter == "" {
		return cmp.Or(name, host)
	}
	return host + " in " + dataCenter
}

// NodeNames has the labels that belong to only one node, by its ID.
type NodeNames map[string]string

// UniqueNames leaves out the labels that several nodes have.
func UniqueNames(nodes []Node) NodeNames {
	names, uses := make(NodeNames), make(map[string]int)
	for _, n := range nodes {
		uses[NodeLabel(n.Name, n.Address, n.DataCenter)]++
	}
	for _, n := range nodes {
		if label := NodeLabel(n.Name, n.Address, n.DataCenter); uses[label] == 1 {
			names[n.ID] = label
		} else if n.Name == "" && label != "" { // a new node has taken a lost one's address
			names[n.ID] = label + " (" + n.ID + ")"
		}
	}
	return names
}

// Of returns a node's label if that is unique, and otherwise its ID, or "-" for no node.
func (n NodeNames) Of(nodeID string) string { return cmp.Or(n[nodeID], nodeID, "-") }

// inMessage is Of for a message, in which the command and the page replace each ID with a label. A label that
// contains its ID would appear twice.
func (n NodeNames) inMessage(nodeID string) string {
	if strings.HasSuffix(n[nodeID], "("+nodeID+")") {
		return nodeID
	}
	return n.Of(nodeID)
}
