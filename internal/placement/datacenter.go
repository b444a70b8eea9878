package placement

import (
	"cmp"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/id"
)

// DataCenterKey returns the form in which names of data centers are compared:
// lower case, without surrounding white space. Only the empty name has the empty key.
func DataCenterKey(name string) string {
	return cmp.Or(strings.ToLower(strings.TrimSpace(name)), name)
}

// SameDataCenter reports whether two names have the same DataCenterKey.
func SameDataCenter(a, b string) bool { return a == b || DataCenterKey(a) == DataCenterKey(b) }

// Allows reports whether PinnedDataCenters permits a replica in a data center.
func (o Options) Allows(dataCenter string) bool {
	return len(o.PinnedDataCenters) == 0 ||
		slices.ContainsFunc(o.PinnedDataCenters, func(pin string) bool { return SameDataCenter(pin, dataCenter) })
}

// Listed gives each node in one of VoterDataCenters a positive number, which is the higher the earlier its data
// center is listed. It is empty if the list has no effect on these nodes. That is so with exactly two data centers,
// where only the preferred one decides the majority.
func (o Options) Listed(nodes []Node) map[id.Node]int {
	if len(o.VoterDataCenters) == 0 {
		return nil
	}
	scores := make(map[string]int, len(o.VoterDataCenters))
	for i, name := range slices.Backward(o.VoterDataCenters) {
		scores[DataCenterKey(name)] = len(o.VoterDataCenters) - i
	}
	listed, dataCenters := make(map[id.Node]int), make(map[string]bool)
	for _, n := range nodes {
		key := DataCenterKey(n.DataCenter)
		dataCenters[key] = true
		if score := scores[key]; score > 0 && o.Allows(key) {
			listed[n.ID] = max(listed[n.ID], score)
		}
	}
	if len(dataCenters) == 2 {
		return nil
	}
	return listed
}
