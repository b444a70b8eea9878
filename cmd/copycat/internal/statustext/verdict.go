package statustext

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/text/reason"
)

// unknownHealth is the verdict of a node that has no conditions, and could not ask the others.
const unknownHealth clusterstatus.Health = "unknown"

// maxListed bounds the names in a list within a line.
const maxListed = 6

// nodeLabels has what a person reads for each node, by its ID.
type nodeLabels map[string]string

// labelNodes adds the ID to a name that several nodes have.
func labelNodes(nodes []clusterstatus.Node) nodeLabels {
	labels := nodeLabels(clusterstatus.UniqueNames(nodes))
	for _, n := range nodes {
		if labels[n.ID] == "" && n.Name != "" {
			labels[n.ID] = n.Name + " (" + n.ID + ")"
		}
	}
	return labels
}

func (l nodeLabels) of(node string) string { return cmp.Or(l[node], node, "-") }

func (l nodeLabels) shorten(message string) string { return names.Shorten(message, l) }

// subjectName is what a person reads for a structure.
func subjectName(structure, name string) string {
	if structure == catalog.ID.String() || structure == "catalog" {
		return "the catalog"
	}
	return cmp.Or(display.Name(name), structure)
}

// someOf joins the first names, and counts the rest.
func someOf(all []string) string {
	return strings.Join(all[:min(len(all), maxListed)], ", ") + andMore(len(all)-maxListed)
}

// distinct returns the values of key without repetitions and empty ones, in the order of items.
func distinct[T any](items []T, key func(T) string) (values []string) {
	seen := map[string]bool{"": true}
	for _, item := range items {
		if value := key(item); !seen[value] {
			seen[value] = true
			values = append(values, value)
		}
	}
	return values
}

// groupBy returns the items that have the same key, in the order of the first of each group.
func groupBy[T any](items []T, key func(T) string) (groups [][]T) {
	position := make(map[string]int)
	for _, item := range items {
		k := key(item)
		if _, seen := position[k]; !seen {
			position[k] = len(groups)
			groups = append(groups, nil)
		}
		groups[position[k]] = append(groups[position[k]], item)
	}
	return groups
}

// GossipedNodes describes the nodes as one node sees them, without a survey.
func GossipedNodes(s nodestatus.Status) (nodes []clusterstatus.Node) {
	for _, n := range s.Nodes {
		node := clusterstatus.Node{
			ID: n.NodeID, Name: n.Name, DataCenter: n.DataCenter, Address: n.Address, GossipAddress: n.Gossip,
			NonVoting: n.NonVoting, DialsOut: n.DialsOut, Leaving: n.Leaving, Drained: n.Drained, State: clusterstatus.Up,
		}
		switch {
		case n.Alive && !n.Silent:
		case n.Leaving || n.NonVoting:
			node.State = clusterstatus.Offline
		default:
			node.State = clusterstatus.Unreachable
			node.Reason, node.ReasonCode = clusterstatus.ErrDown.Error(), reason.NodeDown
		}
		nodes = append(nodes, node)
	}
	return nodes
}

func onNode(node string, conditions []condition.Condition) (all []clusterstatus.Condition) {
	for _, c := range conditions {
		all = append(all, clusterstatus.Condition{Condition: c, Node: node})
	}
	return all
}

// viewFromNode returns a node's survey with that node's own conditions in full, because a survey shortens them and
// withholds the program's errors. If the survey has failed, the view has only what the node knows.
func viewFromNode(s nodestatus.Status, c clusterstatus.Cluster, surveyErr error) clusterstatus.Cluster {
	own := onNode(s.NodeID, s.Conditions)
	if surveyErr != nil {
		c = clusterstatus.Cluster{Health: unknownHealth, Nodes: GossipedNodes(s)}
		c.Cause = clusterstatus.FindOutage(c.Nodes, own).Cause
	}
	others := slices.DeleteFunc(slices.Clone(c.Conditions), func(o clusterstatus.Condition) bool { return o.Node == s.NodeID })
	c.Conditions = slices.Concat(own, others)
	for _, o := range own {
		switch {
		case o.Severity == condition.Critical:
			c.Health = clusterstatus.Critical
		case c.Health == clusterstatus.Healthy, c.Health == unknownHealth:
			c.Health = clusterstatus.Warning
		}
	}
	return c
}

// WithSurvey corrects a node's status by its survey. Gossip notices a stopped node seconds later than a survey
// does, and forgets it after some minutes. Only a structure's leader knows why its list of data centers is not met.
func WithSurvey(s nodestatus.Status, c clusterstatus.Cluster) nodestatus.Status {
	s.Nodes = slices.Clone(s.Nodes)
	silent := make(map[string]bool)
	for _, n := range c.Nodes {
		if !n.IsDown() {
			continue
		}
		silent[n.ID] = true
		if i := slices.IndexFunc(s.Nodes, func(o nodestatus.Node) bool { return o.NodeID == n.ID }); i >= 0 {
			s.Nodes[i].Silent = s.Nodes[i].Alive
			continue
		}
		s.Nodes = append(s.Nodes, nodestatus.Node{
			NodeID: n.ID, Name: n.Name, DataCenter: n.DataCenter, Rack: n.Rack, Address: n.Address,
			Leaving: n.Leaving, NonVoting: n.NonVoting, DialsOut: n.DialsOut, Drained: n.Drained, Level: n.Level,
		})
	}
	unmet := make(map[string]string)
	for _, g := range c.Structures {
		if len(g.VoterDataCenters) > 0 {
			unmet[g.ID] = g.Waits
		}
	}
	s.Structures = slices.Clone(s.Structures)
	for i, g := range s.Structures {
		s.Structures[i].Waits = cmp.Or(g.Waits, unmet[g.ID])
		members := slices.Clone(s.Structures[i].Members)
		for j, m := range members {
			members[j].Alive = m.Alive && !silent[m.NodeID]
		}
		s.Structures[i].Members = members
	}
	return s
}

// findings sums up what is unreachable, unavailable or degraded. It is empty if nothing is.
func findings(c clusterstatus.Cluster) string {
	var all []string
	if sites := clusterstatus.FindOutage(c.Nodes, c.Conditions).Sites; len(sites) > 0 {
		all = append(all, english.PluralWord(len(sites), "data center", "")+" "+someOf(sites)+" unreachable")
	}
	if c.Totals.Unavailable > 0 {
		all = append(all, fmt.Sprintf("%d of %s unavailable", c.Totals.Unavailable, english.Plural(c.Totals.Structures, "structure", "")))
	}
	if c.Totals.Degraded > 0 {
		all = append(all, fmt.Sprintf("%d of %s degraded", c.Totals.Degraded, english.Plural(c.Totals.Structures, "structure", "")))
	}
	for _, n := range c.Nodes {
		if n.State == clusterstatus.Unreachable && c.Cause == nil {
			all = append(all, labelNodes(c.Nodes).of(n.ID)+" unreachable ("+n.Reason+")")
			break
		}
	}
	return strings.Join(all, "; ")
}

// printVerdict prints the cluster's health and its cause. It returns the conditions that the cause does not explain.
func printVerdict(out *display.Printer, c clusterstatus.Cluster) (others []clusterstatus.Condition) {
	out.Row("health", strings.TrimSuffix(string(c.Health)+": "+findings(c), ": "))
	return printCause(out, c.Cause, clusterstatus.FindOutage(c.Nodes, c.Conditions), c.Conditions, labelNodes(c.Nodes))
}

// printCause prints a cause, which may be nil, and names its effects. It returns the other conditions.
func printCause(out *display.Printer, cause *clusterstatus.Cause, outage clusterstatus.Outage, conditions []clusterstatus.Condition, labels nodeLabels) []clusterstatus.Condition {
	if cause == nil {
		return conditions
	}
	out.Row("cause", labels.shorten(cause.Text))
	out.Row("remedy", cause.Remedy)
	var effects, others []clusterstatus.Condition
	for _, c := range conditions {
		if outage.Explains(c) {
			effects = append(effects, c)
		} else {
			others = append(others, c)
		}
	}
	var kinds []string
	for _, same := range groupBy(effects, func(c clusterstatus.Condition) string { return string(c.Kind) }) {
		kinds = append(kinds, string(same[0].Kind)+ofSubjects(same))
	}
	if len(kinds) > 0 {
		out.Row("effects", strings.Join(kinds, "; "))
	}
	return others
}

// upgradeMatters reports whether an upgrade is open or held, or a structure has gone beyond the final level.
func upgradeMatters(u *clusterstatus.Upgrade) bool {
	if u == nil {
		return false
	}
	return u.Open || u.Held || u.RollbackLevel > u.FinalLevel
}

// printFeatures prints the keys, the standby site and the upgrade, as far as the cluster has them.
func printFeatures(out *display.Printer, keys *clusterstatus.Keys, c clusterstatus.Cluster, verbose bool) {
	labels := labelNodes(c.Nodes)
	if keys != nil && keys.String() != "" {
		out.Row("keys", labels.shorten(keys.String()))
	}
	for _, line := range c.Standby.Lines() {
		out.Row("standby", line)
	}
	if c.Upgrade != nil && (verbose || upgradeMatters(c.Upgrade)) {
		out.Row("rollback", labels.shorten(c.Upgrade.Rollback))
		out.Row("upgrade", c.Upgrade.Next)
	}
}

// FirstCause returns the health of an unhealthy cluster and its first cause, as one line.
func FirstCause(c clusterstatus.Cluster) string {
	labels := labelNodes(c.Nodes)
	why := labels.shorten(findings(c)) + "; the status page has the details"
	switch {
	case c.Cause != nil: // a remedy's commands need their IDs
		why = labels.shorten(c.Cause.Text) + " " + c.Cause.Remedy
	case len(c.Conditions) > 0:
		first := c.Conditions[0]
		why = fmt.Sprintf("%s on node %s: %s (%s)", first.Kind, labels.of(first.Node), labels.shorten(first.Cause), first.Remedy)
	}
	return display.Printable(string(c.Health) + ": " + why)
}
