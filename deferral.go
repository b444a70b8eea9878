package copycat

import (
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/raftgroup"
)

// deferral implements catalog.Deferral.
type deferral struct{ n *node }

// Voters puts the catalog's voters first: they stay known after gossip has forgotten them.
func (d deferral) Voters(opt raftgroup.Options) (nodes []id.Node) {
	status, held := d.n.host.Load().GroupStatus(catalog.ID)
	if held && len(status.Voters) < firstVoters && opt.Voters < firstVoters {
		return nil // a cluster of two, whatever other nodes gossip remembers
	}
	possible := d.n.possibleVoters(opt)
	for _, voter := range slices.SortedFunc(maps.Values(status.Voters), id.Node.Compare) {
		_, known := d.n.known(voter)
		forgotten := !known && len(opt.PinnedDataCenters) == 0 && !d.n.isRemoved(voter)
		if forgotten || slices.ContainsFunc(possible, func(o gossip.Node) bool { return o.ID == voter }) {
			nodes = append(nodes, voter)
		}
	}
	for _, o := range possible {
		nodes = append(nodes, o.ID)
	}
	return nodes
}

func (d deferral) Claim(births []uint64) (claimed []uint64, err error) {
	if !slices.ContainsFunc(births, d.n.dir.Identity().Claims.IsOpen) {
		return nil, nil
	}
	if err := d.n.wal.Health(); err != nil {
		return nil, err // the claim would be wasted
	}
	if err := d.n.dir.Change(func(i *datadir.Identity) { i.Claims, claimed = i.Claims.With(births) }); err != nil {
		return nil, err
	}
	return claimed, nil
}

// unhosted implements raftgroup.Config.Unhosted.
func (n *node) unhosted(g id.Group) {
	if c := n.catalog.Load(); c != nil {
		c.Unhosted(g)
	}
}
