package statustext

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/text/reason"
)

const (
	// maxShownReplicas bounds the table of a node's replicas. status -verbose has all.
	maxShownReplicas = 20
	// maxShownNotes bounds the lines below that table.
	maxShownNotes = 10
)

// ShowNode prints the status of a node with its survey c, which has failed if surveyErr is not nil.
func ShowNode(w io.Writer, asJSON, verbose bool, s nodestatus.Status, c clusterstatus.Cluster, surveyErr error) error {
	view := viewFromNode(s, c, surveyErr)
	return display.Show(w, asJSON, withClusterKeys(WithSurvey(s, view), c, surveyErr), func(out *display.Printer, all statusWithKeys) {
		printNode(out, all, view, verbose)
	})
}

// printNode prints the status of a node. view is the cluster as that node sees it.
func printNode(out *display.Printer, all statusWithKeys, view clusterstatus.Cluster, verbose bool) {
	s := all.Status
	labels := labelNodes(GossipedNodes(s))
	unexplained := printVerdict(out, view)
	if s.Starting != "" {
		out.Row("starting", s.Starting)
	}
	printSlowLinks(out, s, labels)
	if verbose {
		printFeatures(out, &all.Keys, view, verbose)
		printEveryCondition(out, view.Conditions, labels)
		out.Line("")
		printStatus(out, s)
		return
	}
	printIdentity(out, s, labels)
	printUnused(out, "quarantined", s.SetAside, s, view)
	printUnused(out, "superseded", s.Superseded, s, view)
	printFeatures(out, &all.Keys, view, verbose)
	printConditions(out, unexplained, labels)
	printPeers(out, s, upgradeMatters(view.Upgrade))
	printReplicas(out, s, labels)
	printVoterLists(out, voterListsOfNode(s), labels)
	printNotes(out, s, labels, view.Cause != nil)
	if view.Health != clusterstatus.Healthy {
		out.Line("\ncopycat status -verbose shows every condition and replica.")
	}
}

func printIdentity(out *display.Printer, s nodestatus.Status, labels nodeLabels) {
	out.Row("node", strings.TrimSpace(s.Name+" "+s.NodeID)+" in "+display.Known(s.DataCenter))
	out.Row("cluster", s.ClusterID)
	if s.Storage != "" {
		out.Row("storage", s.Storage)
	}
	if s.WrongCluster != "" {
		out.Row("peers", s.WrongCluster)
	}
	if s.Archive != nil {
		out.Row("archive", fmt.Sprintf("%.0fs behind, written by %s", s.Archive.Lag, labels.of(cmp.Or(s.Archive.Archiver, "no node"))))
	}
	if s.Leaving {
		out.Row("leaving", english.Plural(len(s.Structures), "replica is", "replicas are")+" still here")
	}
	if s.Leaving && s.LeaveWaits != "" {
		out.Row("leaving", labels.shorten(s.LeaveWaits))
	}
}

// printSlowLinks names the peers whose links need BBR and lack it. That is advice and no condition: the cluster is healthy.
func printSlowLinks(out *display.Printer, s nodestatus.Status, labels nodeLabels) {
	var peers []string
	for _, n := range s.Nodes {
		if n.LacksBBR {
			peers = append(peers, labels.of(n.NodeID))
		}
	}
	if len(peers) > 0 {
		out.Row("tcp", "writes to "+someOf(peers)+" wait for TCP's congestion window, and BBR is not available; run modprobe tcp_bbr on this node's host")
	}
}

// printUnused names the structures of which the node keeps an unused replica.
func printUnused(out *display.Printer, state string, kept []nodestatus.Kept, s nodestatus.Status, view clusterstatus.Cluster) {
	if len(kept) == 0 {
		return
	}
	nameOf := make(map[string]string)
	for _, g := range view.Structures {
		nameOf[g.ID] = g.Name
	}
	for _, g := range s.Structures {
		nameOf[g.ID] = cmp.Or(g.Name, nameOf[g.ID])
	}
	subjects := distinct(kept, func(k nodestatus.Kept) string { return cmp.Or(subjectName(k.ID, nameOf[k.ID]), display.UnknownName) })
	out.Row("unused", state+" replicas of "+someOf(subjects)+"; copycat purge removes them")
}

// printPeers shows each node by its name, or by its ID if commands cannot find it by a name.
func printPeers(out *display.Printer, s nodestatus.Status, upgrading bool) {
	unique := clusterstatus.UniqueNames(GossipedNodes(s))
	nodes := slices.SortedStableFunc(slices.Values(s.Nodes), func(a, b nodestatus.Node) int {
		return cmp.Or(cmp.Compare(a.DataCenter, b.DataCenter), cmp.Compare(a.Name, b.Name), cmp.Compare(a.NodeID, b.NodeID))
	})
	out.Heading("NODE", "DATA CENTER", "ADDRESS", "STATE")
	for _, n := range nodes {
		state := strings.TrimSpace(remark(n))
		switch {
		case !n.Alive && !n.Leaving:
			state = strings.TrimSuffix("DEAD, "+state, ", ")
		case state == "":
			state = "up"
		}
		if upgrading {
			state += ", feature level " + display.Number(n.Level)
		}
		out.Row(nodeCell(n.NodeID, n.Name, unique), display.Known(n.DataCenter), addressCell(n.Address, n.DialsOut), state)
	}
}

// nodeCell returns a node's name, with its ID unless the name is unique.
func nodeCell(node, name string, unique clusterstatus.NodeNames) string {
	switch {
	case name == "":
		return node
	case unique[node] == "":
		return name + " (" + node + ")"
	}
	return name
}

// printReplicas prints a line for each replica on the node. If there are too many, those in trouble come first.
func printReplicas(out *display.Printer, s nodestatus.Status, labels nodeLabels) {
	if len(s.Structures) == 0 {
		out.Line("\nThis node has no replicas.")
		return
	}
	structures := shardsUnderStores(s.Structures)
	if len(structures) > maxShownReplicas {
		troubled := slices.DeleteFunc(slices.Clone(structures), func(g nodestatus.Structure) bool { return !isTroubled(g) })
		structures = slices.Concat(troubled, slices.DeleteFunc(structures, isTroubled))[:maxShownReplicas]
	}
	out.Heading("STRUCTURE", "ROLE HERE", "LEADER", "VOTERS UP", "LAG")
	for _, g := range structures {
		leader := labels.of(g.Leader)
		lag := strconv.FormatUint(worstLag(g), 10)
		if g.Leader == "" {
			lag = "unknown"
		}
		if g.Backlog > 0 {
			lag += fmt.Sprintf(" (backlog %d)", g.Backlog)
		}
		if g.Leader == "" && runs(g) {
			leader = "NO LEADER"
		}
		voters, dead := CountVoters(g)
		name := subjectName(g.ID, g.Name)
		if g.Deleted { // its successor may have the same name
			name += " (deleted)"
		}
		out.Row(name, g.Role, leader, fmt.Sprintf("%d/%d", voters-dead, voters), lag)
	}
	if more := len(s.Structures) - len(structures); more > 0 {
		out.Line("and %d more; copycat status -verbose lists all", more)
	}
}

func isTroubled(g nodestatus.Structure) bool {
	_, dead := CountVoters(g)
	return g.Leader == "" || dead > 0 || g.LastError != ""
}

// worstLag returns the lag of the replica here or, at the leader, that of the slowest live member.
func worstLag(g nodestatus.Structure) uint64 {
	lag := g.Lag
	for _, m := range g.Members {
		if m.Alive && m.Lag != nil {
			lag = max(lag, *m.Lag)
		}
	}
	return lag
}

// printNotes prints each remark about the replicas once, with the structures to which it applies.
func printNotes(out *display.Printer, s nodestatus.Status, labels nodeLabels, causeShown bool) {
	type note struct{ subject, text string }
	var notes []note
	other := otherSite(s)
	for _, g := range shardsUnderStores(s.Structures) {
		g.NeedsSite, g.SiteWaits = neededSite(g, other), isSiteWaiting(s)
		for _, text := range notesOn(g, labels, causeShown) {
			notes = append(notes, note{subjectName(g.ID, g.Name), text})
		}
	}
	groups := groupBy(notes, func(n note) string { return n.text })
	if len(groups) > 0 {
		out.Line("")
	}
	for _, same := range groups[:min(len(groups), maxShownNotes)] {
		out.Row(someOf(distinct(same, func(n note) string { return n.subject })) + ": " + same[0].text)
	}
	if more := len(groups) - maxShownNotes; more > 0 {
		out.Line("and %d more; copycat status -verbose lists all", more)
	}
}

// notesOn returns what is unusual about a replica. It leaves out a lost quorum whose cause has been shown.
func notesOn(g nodestatus.Structure, labels nodeLabels, causeShown bool) (notes []string) {
	voters, dead := CountVoters(g)
	majorityDead := dead > 0 && !majority.Is(voters-dead, voters)
	explained := causeShown && majorityDead && runs(g)
	if g.Leader == "" && !explained {
		notes = append(notes, unled(g))
	}
	// The catalog asks for five voters, but three are enough. Those that are down are reported as that.
	enoughVoters := g.Catalog && voters >= 3 && reason.LacksNodes(g.Waits)
	shownWithList := len(g.VoterDataCenters) > 0
	if g.Waits != "" && !explained && !enoughVoters && !shownWithList {
		notes = append(notes, "waits: "+labels.shorten(g.Waits))
	}
	if g.Joint {
		notes = append(notes, "the voters are changing: a majority of those before the change is needed too")
	}
	if g.Deleted {
		notes = append(notes, "deleted: this replica is about to be removed")
	}
	if g.LastError != "" {
		notes = append(notes, "last error: "+labels.shorten(g.LastError))
	}
	for _, m := range g.Members {
		if m.Missing > 0 && !explained {
			notes = append(notes, labels.of(m.NodeID)+" is "+health(g, m))
		}
	}
	return notes
}
