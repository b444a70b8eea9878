package copycat

import (
	"fmt"

	"github.com/copycat-replication/copycat/catalog"
)

// ConditionNoCatalog says that no live node has a replica of the catalog, so structures cannot be
// created, listed or deleted. The cause is ErrCatalogUnavailable.
const ConditionNoCatalog ConditionKind = "no_catalog"

func (n *node) catalogConditions() []Condition {
	if _, here := n.host.Load().Group(catalog.ID); here || len(directory{n.gossip.Load()}.Holders(catalog.ID)) > 0 {
		return nil
	}
	return []Condition{{
		Kind: ConditionNoCatalog, Severity: SeverityCritical,
		Cause:  fmt.Errorf("%w: no live node has a replica of it", ErrCatalogUnavailable),
		Remedy: "start or reconnect the catalog's voters; if all their disks are lost, restore a backup or start a new cluster",
	}}
}

// ConditionDuplicateStructure says that this node leads one incarnation of a structure while the catalog
// records another. They do not share changes. The cause is ErrOtherLife.
const ConditionDuplicateStructure ConditionKind = "duplicate_structure"

func (n *node) duplicateStructureConditions() (found []Condition) {
	for g, recorded := range n.catalog.Load().Duplicates() {
		found = append(found, Condition{
			Kind: ConditionDuplicateStructure, Severity: SeverityCritical, Structure: g.Structure,
			Cause:  fmt.Errorf("%w: incarnation %s is led here, and the catalog has %s", ErrOtherLife, g.Incarnation, recorded),
			Remedy: "stop writing here and save the data you need, then remove this incarnation's replicas with copycat purge -used",
		})
	}
	return found
}
