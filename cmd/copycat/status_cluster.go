package main

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// maxShownEvents bounds the events that are printed. status -json has all.
const maxShownEvents = 10

// printCluster prints only rows, because any of the text may come from a foreign server.
func printCluster(out *printer, c clusterstatus.Cluster) {
	names := clusterstatus.UniqueNames(c.Nodes)
	out.row("cluster", c.ClusterID+", seen from "+names.Of(c.SeenFrom))
	out.row("health", c.Health)
	if c.Cause != nil {
		out.row("cause", c.Cause.Text)
		out.row("remedy", c.Cause.Remedy)
	}
	out.row("structures", fmt.Sprintf("%d, of which %d degraded and %d unavailable", c.Totals.Structures, c.Totals.Degraded, c.Totals.Unavailable))
	if c.Keys != nil && c.Keys.String() != "" {
		out.row("keys", c.Keys.String())
	}
	for _, line := range c.Standby.Lines() {
		out.row("standby", line)
	}
	printUpgrade(out, c.Upgrade)
	printClusterConditions(out, c.Conditions, names)
	out.line("")
	printClusterNodes(out, c.Nodes)
	printDataCenters(out, c)
	printClusterStructures(out, c, names)
	printEvents(out, c.Events, names)
}

func andMore(n int) string {
	if n <= 0 {
		return ""
	}
	return fmt.Sprintf(" and %d more", n)
}

func printClusterConditions(out *printer, conditions []clusterstatus.Condition, names clusterstatus.NodeNames) {
	var previous clusterstatus.Condition
	for _, c := range conditions {
		if c.Kind != previous.Kind || c.Severity != previous.Severity || c.Remedy != previous.Remedy {
			out.heading(strings.ToUpper(string(c.Severity)) + " " + string(c.Kind))
			out.row("  remedy: " + c.Remedy)
		}
		subject := ""
		if c.Structure != "" {
			subject = ", " + nameOrID(c.Structure, c.StructureName)
		}
		if c.More > 0 {
			subject += fmt.Sprintf(" (%d more like it)", c.More)
		}
		out.row("  on " + names.Of(c.Node) + subject + ": " + c.Cause)
		previous = c
	}
}

func printClusterNodes(out *printer, nodes []clusterstatus.Node) {
	out.row("DATA CENTER", "NODE", "NAME", "ADDRESS", "REPLICAS", "LEADERS", "LEVEL", "VERSION", "STATE")
	for _, n := range nodes {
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
		out.row(known(n.DataCenter), n.ID, cmp.Or(n.Name, "-"), known(n.Address), n.Replicas, n.Leaders, levelText(n.Level), cmp.Or(n.Version, "-"), state)
	}
}

func printDataCenters(out *printer, c clusterstatus.Cluster) {
	trips := make(map[string][]string)
	for _, l := range c.Links {
		if l.From != l.To {
			trips[l.From] = append(trips[l.From], fmt.Sprintf("%s %.1f ms", l.To, l.Millis))
			trips[l.To] = append(trips[l.To], fmt.Sprintf("%s %.1f ms", l.From, l.Millis))
		}
	}
	out.heading("DATA CENTER", "ITS LOSS STOPS", "ROUND TRIPS")
	for _, dc := range c.DataCenters {
		stops := strconv.Itoa(dc.Stops)
		if dc.StopsCatalog {
			stops += ", including the catalog"
		}
		out.row(dc.Name, stops, cmp.Or(strings.Join(trips[dc.Name], ", "), "-"))
	}
}

func printClusterStructures(out *printer, c clusterstatus.Cluster, names clusterstatus.NodeNames) {
	out.heading("STRUCTURE", "NAME", "KIND", "STATE", "LEADER", "VOTERS UP", "LAG", "DEPENDS ON")
	for _, s := range c.Structures {
		voters, up := 0, 0
		for _, m := range s.Members {
			if m.Voter {
				if voters++; !m.Down {
					up++
				}
			}
		}
		name := cmp.Or(displayName(s.Name), "-")
		if s.Parent != "" {
			name = "  " + name
		}
		out.row(groupName(s.ID), name, cmp.Or(s.Kind, "-"), s.Whole().State, names.Of(s.Leader), fmt.Sprintf("%d/%d", up, voters), lagText(s.Lag), cmp.Or(strings.Join(s.DependsOn, ", "), "-"))
	}
	if next := c.Offset + len(c.Structures); next < c.Matched {
		out.row(fmt.Sprintf("and %d more; append ?offset=%d or ?q=NAME to the URL", c.Matched-next, next))
	}
}

func printEvents(out *printer, events []clusterstatus.Event, names clusterstatus.NodeNames) {
	out.heading("TIME", "EVENT", "NODE", "STRUCTURE")
	for _, e := range events[:min(len(events), maxShownEvents)] {
		out.row(timestamp(e.At), e.Kind, cmp.Or(names[e.Node], e.NodeName, names.Of(e.Node)), cmp.Or(nameOrID(e.Structure, e.StructureName), "-")+andMore(e.Count-1))
	}
}
