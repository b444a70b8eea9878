package clusterstatus

import (
	"cmp"
	"slices"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// mergeEvents returns the latest events, newest first. One that several nodes saw appears once, with the
// highest of their counts.
func mergeEvents(reports []*Report) []Event {
	all, presence, names := []Event{}, []Event{}, make(map[string]string)
	for _, r := range reports {
		others := all
		for _, e := range r.Events {
			names[e.Node] = cmp.Or(names[e.Node], e.NodeName)
			if e.isAboutPresence() {
				presence = append(presence, e)
			} else if i := slices.IndexFunc(others, func(o Event) bool { return e.resembles(&o) }); i >= 0 {
				all[i].Count = max(all[i].Count, e.Count)
			} else {
				all = append(all, e)
			}
		}
		all = latest(all)
	}
	all = latest(append(all, mergePresence(presence)...))
	for i, e := range all { // a node that is removed is known by name only to the earlier events
		all[i].NodeName, all[i].ByNodeName = names[e.Node], names[e.ByNode]
	}
	return all
}

func latest(events []Event) []Event {
	slices.SortStableFunc(events, func(a, b Event) int { return b.At.Compare(a.At) })
	return events[:min(len(events), maxEvents)]
}

func (e *Event) isAboutPresence() bool {
	return slices.Contains([]string{api.EventNodeJoined.String(), api.EventNodeDown.String(), nodeLeft, nodeIsBack}, e.Kind)
}

// mergePresence keeps the first report of each change to a node's presence. Busy nodes notice the same change many
// seconds apart, so only a different change in between tells two of them apart.
func mergePresence(seen []Event) (changes []Event) {
	slices.SortStableFunc(seen, func(a, b Event) int { return a.At.Compare(b.At) })
	last := make(map[string]int) // by node, the index in changes
	for _, e := range seen {
		if i, known := last[e.Node]; !known || changes[i].Kind != e.Kind {
			last[e.Node], changes = len(changes), append(changes, e)
		} else if changes[i].SeenBy != e.SeenBy {
			changes[i].SeenBy = ""
		}
	}
	return changes
}
