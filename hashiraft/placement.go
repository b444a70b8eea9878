package hashiraft

import (
	"context"

	"github.com/copycat-replication/copycat"
)

// defaultPlacement is what an import without options gives a structure, apart from its spread over data centers.
var defaultPlacement = []copycat.AllocationOption{
	copycat.WithVoters(3), copycat.WithLearnersPerDataCenter(0), copycat.WithReadDelay(0),
	copycat.WithPinnedDataCenters(), copycat.WithPreferredDataCenter(""), copycat.WithVoterDataCenters(),
}

// place gives an import the options of WithPlacement, or warns that they have no effect. It alters a structure only before
// its first use, so that a restart never undoes an operator's change. It fails only if ctx ends.
func (g *Group) place(ctx context.Context, placement []copycat.AllocationOption) error {
	if len(placement) == 0 {
		return nil
	}
	// A stored copy may not show that the structure was used, and must open without a quorum.
	isUnusedImport := g.machine.justImported.Load() && !copycat.IsStaleAllowed(ctx)
	status, here := g.node.DataStructureStatus(&g.id)
	if !here || status.Options.Has(placement...) {
		return nil
	}
	log := g.sub.Logger().With("structure", g.id.String())
	if hasDefaults := status.Options.DataCenters == 0 && status.Options.Has(defaultPlacement...); isUnusedImport && hasDefaults {
		err := g.node.AlterDataStructure(ctx, &g.id, placement...)
		if err == nil || ctx.Err() != nil {
			return err
		}
		log = log.With("error", err)
	}
	log.Warn("WithPlacement has no effect, because the structure exists with other options: change them with AlterDataStructure or copycat alter",
		"voters", status.Options.Voters)
	return nil
}
