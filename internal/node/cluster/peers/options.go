package peers

import (
	"reflect"
	"slices"

	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// SameOptions reports whether two sets of options mean the same, however they spell their data centers.
func SameOptions(a, b api.Options) bool {
	return reflect.DeepEqual(withDataCenterKeys(a), withDataCenterKeys(b))
}

// withDataCenterKeys gives options the form in which they are compared. The order of pins has no meaning.
func withDataCenterKeys(o api.Options) api.Options {
	keysOf := func(names []string) (keys []string) {
		for _, name := range names {
			keys = append(keys, placement.DataCenterKey(name))
		}
		return keys
	}
	o.PreferredDataCenter = placement.DataCenterKey(o.PreferredDataCenter)
	o.PinnedDataCenters, o.VoterDataCenters = keysOf(o.PinnedDataCenters), keysOf(o.VoterDataCenters)
	slices.Sort(o.PinnedDataCenters)
	return o
}
