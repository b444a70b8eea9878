package placement

import (
	"cmp"
	"slices"
	"strings"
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
