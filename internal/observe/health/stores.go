package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// storeConditions reports the sharded stores whose groups on this node differ in their options.
func (f *Facts) storeConditions() (found []Condition) {
	if len(f.Stores) == 0 {
		return nil
	}
	parts := make(map[id.Structure][]*api.GroupStatus)
	for _, store := range f.Stores {
		parts[store] = nil
	}
	for _, g := range f.Groups {
		store := cmp.Or(f.Stores[g.Group.Structure], g.Group.Structure)
		if _, isStore := parts[store]; isStore && !g.Deleted && !g.Failed && g.Applied > 0 {
			parts[store] = append(parts[store], g)
		}
	}
	for store, groups := range parts {
		for _, g := range groups {
			if option := differingOption(groups[0].Options, g.Options); option != "" {
				found = append(found, Condition{
					Kind: condition.PartlyAltered, Severity: condition.Warning, Structure: store,
					Cause:  fmt.Errorf("%s and %s of one sharded store differ in their %s", groups[0].Group.Structure, g.Group.Structure, option),
					Remedy: "repeat AlterDataStructure or copycat alter for the store",
				})
				break
			}
		}
	}
	return found
}

// differingOption compares the options that a caller can set.
func differingOption(a, b api.Options) string {
	switch {
	case a.Voters != b.Voters:
		return "number of voters"
	case a.DataCenters != b.DataCenters:
		return "number of data centers"
	case a.LearnersPerDataCenter != b.LearnersPerDataCenter:
		return "number of learners"
	case !slices.Equal(a.PinnedDataCenters, b.PinnedDataCenters):
		return "pinned data centers"
	case a.PreferredDataCenter != b.PreferredDataCenter:
		return "preferred data center"
	case !slices.Equal(a.VoterDataCenters, b.VoterDataCenters):
		return "data centers for the voters"
	case a.ReadDelay != b.ReadDelay:
		return "read delay"
	}
	return ""
}
