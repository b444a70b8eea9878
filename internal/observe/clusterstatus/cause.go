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
	waiting := slices.IndexFunc(conditions, func(c Condition) bool { return c.Kind == condition.AwaitingOtherSite || c.Advises(reason.Resume) })
	if down == nil || waiting < 0 {
		return
	}
	remedy, code := condition.ResumeRemedy, reason.Resume
	if conditions[waiting].Advises(reason.Promote) {
		remedy, code = condition.MinorityWaitRemedy, reason.Promote
	}
	down.Text += " This data center has restarted, and waits to learn whether the other one has taken over."
	down.Remedy = sentence(remedy)
	for i, c := range conditions {
		if c.Kind.FollowsFromWait() {
			conditions[i].Remedy, conditions[i].RemedyCode = remedy, code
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

// inRemedy is inMessage for a remedy, in which nothing replaces IDs, because its commands need them.
func (n NodeNames) inRemedy(node Node) string {
	if n[node.ID] == "" && node.Name != "" {
		return node.Name + " (" + node.ID + ")"
	}
	return n.inMessage(node.ID)
}

// inMessage is Of for a message, in which the command and the page replace each ID with a label. A label that
// contains its ID would appear twice.
func (n NodeNames) inMessage(nodeID string) string {
	if strings.HasSuffix(n[nodeID], "("+nodeID+")") {
		return nodeID
	}
	return n.Of(nodeID)
}
