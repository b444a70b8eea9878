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
