package takeover

import (
	"context"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// AwaitRunningCopies waits until each of the structures that has a member on a stopped node of this site also has a
// current replica on a running one. A leader still counts what a stopped member has stored, so its confirmation does
// not show that. The result is false if a structure was in no report from the other site.
func (g Gate) AwaitRunningCopies(ctx context.Context, structures []id.Structure, stopped []datadir.Peer) (isConfirmed bool, _ error) {
	hasStopped := func(m clusterstatus.Member) bool {
		return slices.ContainsFunc(stopped, func(p datadir.Peer) bool { return p.NodeID == m.Node })
	}
	first := g.survey(ctx) // it sets the goals, so that a busy group does not prolong the wait
	now := first
	lacksCopy := func(s id.Structure) bool {
		latest, near := now.groups[s], now.near[s]
		isCurrent := near.Group == latest.Group && !knowsMore(first.groups[s], near)
		return !latest.Deleted && slices.ContainsFunc(latest.Members, hasStopped) && !isCurrent
	}
	for pause := checkPause; ; pause = min(2*pause, maxCheckPause) {
		i := slices.IndexFunc(structures, lacksCopy)
		if i < 0 {
			isUnreported := func(s id.Structure) bool { return !first.isHeldFar[s] || !now.isHeldFar[s] }
			return !slices.ContainsFunc(structures, isUnreported), context.Cause(ctx)
		}
		if pace.Sleep(ctx, pause) != nil {
			return false, fmt.Errorf("this data center's copy of structure %s was in a data directory that has been replaced. "+
				"It is copied again after ReplaceAfter, or after copycat remove-node: %w", structures[i], context.Cause(ctx))
		}
		now = g.survey(ctx)
	}
}
