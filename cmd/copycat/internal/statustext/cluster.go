// Package statustext prints the status of a node or a cluster for people.
package statustext

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// maxShownEvents bounds the events that are printed. status -json has all.
const maxShownEvents = 10

// PrintCluster prints only rows, because any of the text may come from a foreign server.
func PrintCluster(out *display.Printer, c clusterstatus.Cluster, verbose bool) {
	names := clusterstatus.UniqueNames(c.Nodes)
	unexplained := printVerdict(out, c)
	out.Row("cluster", c.ClusterID+", seen from "+names.Of(c.SeenFrom))
	out.Row("structures", c.Totals.Structures)
	printFeatures(out, c.Keys, c, verbose)
	if verbose {
		printEveryCondition(out, c.Conditions, labelNodes(c.Nodes))
		out.Line("")
		PrintClusterNodes(out, c.Nodes)
	} else {
		printConditions(out, unexplained, labelNodes(c.Nodes))
		printNodeStates(out, c, names)
	}
	printDataCenters(out, c)
	printClusterStructures(out, c, names, verbose)
	printVoterLists(out, voterListsOfCluster(c), labelNodes(c.Nodes))
	printEvents(out, c.Events, names)
}

func andMore(n int) string {
	if n <= 0 {
		return ""
	}
	return fmt.Sprintf(" and %d more", n)
}

// printNodeStates is the short form of PrintClusterNodes.
func printNodeStates(out *display.Printer, c clusterstatus.Cluster, names clusterstatus.NodeNames) {
	out.Heading("NODE", "DATA CENTER", "ADDRESS", "REPLICAS", "LEADERS", "STATE")
	for _, n := range c.Nodes {
		state := nodeState(n)
		if upgradeMatters(c.Upgrade) {
			state += ", feature level " + display.Number(n.Level)
		}
		out.Row(nodeCell(n.ID, n.Name, names), display.Known(n.DataCenter), addressCell(n.Address, n.DialsOut), n.Replicas, n.Leaders, state)
	}
}

// PrintClusterNodes prints a table of the nodes, with their IDs and versions.
func PrintClusterNodes(out *display.Printer, nodes []clusterstatus.Node) {
	out.Row("DATA CENTER", "NODE", "NAME", "ADDRESS", "REPLICAS", "LEADERS", "LEVEL", "VERSION", "STATE")
	for _, n := range nodes {
		out.Row(display.Known(n.DataCenter), n.ID, cmp.Or(n.Name, "-"), addressCell(n.Address, n.DialsOut), n.Replicas, n.Leaders, display.Number(n.Level), cmp.Or(n.Version, "-"), nodeState(n))
	}
}

// dialsOut stands for the address of a node that has none.
const dialsOut = "dials out"

func addressCell(address string, isDialingOut bool) string {
	if isDialingOut && address == "" {
		return dialsOut
	}
	return display.Known(address)
}

func nodeState(n clusterstatus.Node) string {
	state := string(n.State)
	if n.Leaving {
		state += ", leaving"
	}
	if n.Drained {
		state += ", drained"
	}
	if n.Reason != "" {
		state += ": " + n.Reason
	}
	return state
}

func printDataCenters(out *display.Printer, c clusterstatus.Cluster) {
	trips := make(map[string][]string)
	for _, l := range c.Links {
		if l.From != l.To {
			trips[l.From] = append(trips[l.From], fmt.Sprintf("%s %.1f ms", l.To, l.Millis))
			trips[l.To] = append(trips[l.To], fmt.Sprintf("%s %.1f ms", l.From, l.Millis))
		}
	}
	out.Heading("DATA CENTER", "ITS LOSS STOPS", "ROUND TRIPS")
	for _, dc := range c.DataCenters {
		stops := strconv.Itoa(dc.Stops)
		if dc.StopsCatalog {
			stops += ", including the catalog"
		}
		out.Row(dc.Name, stops, cmp.Or(strings.Join(trips[dc.Name], ", "), "-"))
	}
}

func printClusterStructures(out *display.Printer, c clusterstatus.Cluster, names clusterstatus.NodeNames, withIDs bool) {
	out.Heading("STRUCTURE", "KIND", "STATE", "LEADER", "VOTERS UP", "LAG", "DEPENDS ON")
	for _, s := range c.Structures {
		voters, up := 0, 0
		for _, m := range s.Members {
			if m.Voter {
				if voters++; !m.Down {
					up++
				}
			}
		}
		name := subjectName(s.ID, s.Name)
		if withIDs && name != s.ID {
			name += " (" + s.ID + ")"
		}
		if s.Parent != "" {
			name = "  " + name
		}
		out.Row(name, cmp.Or(s.Kind, "-"), s.Whole().State, names.Of(s.Leader), fmt.Sprintf("%d/%d", up, voters), display.Number(s.Lag), cmp.Or(strings.Join(s.DependsOn, ", "), "-"))
	}
	if next := c.Offset + len(c.Structures); next < c.Matched {
		out.Row(fmt.Sprintf("and %d more; append ?offset=%d or ?q=NAME to the URL", c.Matched-next, next))
	}
}

func printEvents(out *display.Printer, events []clusterstatus.Event, names clusterstatus.NodeNames) {
	if len(events) == 0 {
		return
	}
	out.Heading("TIME", "EVENT", "NODE", "STRUCTURE")
	for _, e := range events[:min(len(events), maxShownEvents)] {
		out.Row(display.Timestamp(e.At), e.Kind, cmp.Or(names[e.Node], e.NodeName, names.Of(e.Node)), cmp.Or(subjectName(e.Structure, e.StructureName), "-")+andMore(e.Count-1))
	}
}
