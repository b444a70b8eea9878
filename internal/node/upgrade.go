package node

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/node/cluster/upgrade"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// prepareUpgrade reads or creates the node's record of the upgrade.
func (n *Node) prepareUpgrade() (err error) {
	u := &n.upgrade
	u.Level, u.Dir, u.Peers = min(raftgroup.FeatureLevel-n.env.LevelsBehind, upgrade.LastGated), n.stores.Dir, &n.peers
	u.Wall, u.Log = n.env.Wall, n.log
	if u.Wall == nil {
		u.Wall = time.Now
	}
	n.firstStatement, err = u.Prepare()
	return err
}

// Upgrade returns the state of the cluster's upgrade, as this node sees it.
func (n *Node) Upgrade() clusterstatus.UpgradeFacts { return n.upgrade.State() }

// FinalizeUpgrade implements copycat.FinalizeUpgrade.
func (n *Node) FinalizeUpgrade(ctx context.Context) error {
	return n.changeUpgrade(ctx, n.upgrade.Finalize)
}

// HoldUpgrade implements copycat.HoldUpgrade.
func (n *Node) HoldUpgrade(ctx context.Context, hold bool) error {
	return n.changeUpgrade(ctx, func(ctx context.Context) error { return n.upgrade.Hold(ctx, hold) })
}

func (n *Node) changeUpgrade(ctx context.Context, change func(context.Context) error) error {
	if n.Closed() {
		return api.ErrClosed
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := n.Within(ctx)
	defer cancel()
	if err := change(ctx); err != nil {
		return names.AnnotateError(n.Explain(err), n.NameOf)
	}
	return nil
}

// PassesGate reports whether a feature that the program has not asked for may use a feature level in a
// subscription's structure: the upgrade to that level is final, or the structure has the level already.
func PassesGate(subscription handled, s *id.Structure, level uint32) bool {
	n := nodeOf(subscription)
	if n == nil || level <= n.upgrade.FinalLevel() {
		return true
	}
	g, here := n.host.Group(*s)
	return here && level <= g.Status().FeatureLevel
}
