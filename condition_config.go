package copycat

import (
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/placement"
)

// Conditions of the configuration. Their cause is ErrConfig.
const (
	// ConditionSuspectConfig: a setting is valid, but most likely not what was meant.
	ConditionSuspectConfig ConditionKind = "suspect_config"
	// ConditionDataCenterSpelling: names of data centers differ only in case or white space.
	// They count as one site, except on nodes of the first release.
	ConditionDataCenterSpelling ConditionKind = "data_center_spelling"
)

func (n *node) configConditions() (found []Condition) {
	if len(n.configWarnings) > 0 { // as one condition: they share its identity
		all := n.configWarnings[0]
		for _, c := range n.configWarnings[1:] {
			all.Cause, all.Remedy = errors.Join(all.Cause, c.Cause), all.Remedy+"; "+c.Remedy
		}
		found = append(found, all)
	}
	names := n.dataCenters()
	if similar := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return len(spellings(name, names)) < 2 }); len(similar) > 0 {
		found = append(found, Condition{
			Kind: ConditionDataCenterSpelling, Severity: SeverityWarning,
			Cause:  fmt.Errorf("%w: %q differ only in spelling, and count as one data center", ErrConfig, similar),
			Remedy: "give all nodes of a site the same DataCenter, and restart them one at a time",
		})
	}
	return found
}

// dataCenters lists the data centers of the live nodes.
func (n *node) dataCenters() (names []string) {
	for _, o := range n.gossip.Load().Nodes() {
		if o.Alive {
			names = append(names, o.DataCenter)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// spellings returns those of names that equal name but for case and surrounding white space.
func spellings(name string, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(other string) bool {
		return !placement.SameDataCenter(name, other)
	})
}
