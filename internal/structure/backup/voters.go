package backup

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
)

// checkVoters returns how many voters the import needs to lose no redundancy against the structure that it replaces.
// Unless allowFewer is set, it fails if too few nodes answer. A group grows from one voter straight to three.
func (a *adoption) checkVoters(ctx context.Context, live catalog.Record, allowFewer bool) (needed int, _ error) {
	voters, nodes := a.main.Outlook(ctx, live.Group())
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	// The count of a deleted structure comes from the backup, which may be of a larger cluster.
	if voters <= 1 || !live.Lives() && a.node.countVotingNodes() < peers.FirstVoters {
		return 1, nil
	}
	if nodes < peers.FirstVoters && !allowFewer {
		return 0, fmt.Errorf("structure %s: %w: only %d of the %d nodes that its voters need are eligible and can write, so nothing was changed; "+
			"bring the others back, or go on with -allow-fewer-voters (AllowFewerVoters): it then has one voter, and losing that node loses acknowledged writes",
			a.as, catalog.ErrNoNodes, nodes, peers.FirstVoters)
	}
	return peers.FirstVoters, nil
}

// countVotingNodes includes those that are down.
func (n Node) countVotingNodes() (count int) {
	for _, o := range n.Peers.Expected() {
		if !o.Left && !o.NonVoting {
			count++
		}
	}
	return count
}

// awaitVoters waits for the voters of an adopted import, and returns why it has less redundancy than it needs.
func (a *adoption) awaitVoters(ctx context.Context, needed int) error {
	voters, lacks := a.main.AwaitVoters(ctx)
	switch wished := int(a.main.Info.Options.WithDefaults().Voters); {
	case lacks != nil:
		return fmt.Errorf("it does not have its voters yet: %w", lacks)
	case voters >= needed:
		return nil
	case wished < needed:
		return fmt.Errorf("it has %d of %d voters, because the backup's options ask for %d; raise that with copycat alter -voters", voters, needed, wished)
	}
	return fmt.Errorf("it has %d of %d voters, and grows when enough nodes are available", voters, needed)
}
