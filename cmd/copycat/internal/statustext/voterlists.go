package statustext

import (
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// voterList is a structure's list of data centers for its voters, and what its placement waits for.
type voterList struct {
	subject     string
	dataCenters []string
	waits       string
}

func voterListsOfNode(s nodestatus.Status) (lists []voterList) {
	for _, g := range shardsUnderStores(s.Structures) {
		if len(g.VoterDataCenters) > 0 && !g.Deleted {
			lists = append(lists, voterList{subjectName(g.ID, g.Name), g.VoterDataCenters, g.Waits})
		}
	}
	return lists
}

func voterListsOfCluster(c clusterstatus.Cluster) (lists []voterList) {
	for _, s := range c.Structures {
		if len(s.VoterDataCenters) > 0 {
			lists = append(lists, voterList{subjectName(s.ID, s.Name), s.VoterDataCenters, s.Waits})
		}
	}
	return lists
}

// printVoterLists prints one row for the structures that have the same list and wait for the same, those that wait first.
func printVoterLists(out *display.Printer, lists []voterList, labels nodeLabels) {
	if len(lists) == 0 {
		return
	}
	isMet := func(l voterList) bool { return l.waits == "" }
	waiting := slices.DeleteFunc(slices.Clone(lists), isMet)
	met := slices.DeleteFunc(lists, func(l voterList) bool { return !isMet(l) })
	groups := groupBy(slices.Concat(waiting, met), func(l voterList) string { return fmt.Sprintf("%q %s", l.dataCenters, l.waits) })
	out.Heading("STRUCTURE", "VOTERS PREFER", "WAITS")
	for _, same := range groups[:min(len(groups), maxShownNotes)] {
		waits := "-"
		if !isMet(same[0]) {
			waits = labels.shorten(same[0].waits)
		}
		out.Row(someOf(distinct(same, func(l voterList) string { return l.subject })), strings.Join(same[0].dataCenters, ", "), waits)
	}
	if more := len(groups) - maxShownNotes; more > 0 {
		out.Line("and %d more; copycat status -json lists all", more)
	}
}
