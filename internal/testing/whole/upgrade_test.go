package whole

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/cluster/upgrade"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/raftgroup"
)

// finalization says how far the operator has come with an open upgrade.
type finalization struct{ asked, confirmed atomic.Bool }

// levelsBehind makes the earlier release found the cluster, if the plan has an upgrade.
func (p *plan) levelsBehind() uint32 {
	if p.on["upgrade"] {
		return raftgroup.FeatureLevel - (upgrade.LastGated - 1)
	}
	return 0
}

// upgradeNodes restarts every node with this build, which leaves the upgrade open.
func (w *world) upgradeNodes() {
	for i := 0; i < w.c.Len() && w.on["upgrade"]; i++ {
		w.c.Stop(i)
		w.c.SetLevel(i, raftgroup.FeatureLevel)
		if err := w.c.Start(i); err != nil {
			w.t.Fatal(err)
		}
		time.Sleep(5 * second)
	}
}

// steerUpgrade holds and resumes the upgrade, and from the third round on may finalize it.
func steerUpgrade(_ context.Context, c *client, round int) {
	c.checkGate()
	if round < 3 || c.r.IntN(2) == 0 {
		_ = c.do("hold", func(ctx context.Context) error { return copycat.HoldUpgrade(ctx, c.p.Node, c.r.IntN(2) == 0) })
		return
	}
	c.finalization.asked.Store(true)
	if c.do("finalize", func(ctx context.Context) error { return copycat.FinalizeUpgrade(ctx, c.p.Node) }) == nil {
		c.finalization.confirmed.Store(true)
	}
}

// checkGate checks that no structure is above the earlier release's level, until an operator asks to finalize.
func (w *world) checkGate() {
	for _, p := range w.c.Running() {
		status := p.Node.Status()
		if w.finalization.asked.Load() {
			return
		}
		if !status.Upgrade.Open {
			w.fail("upgrade", "it has become final on %s: %+v", p.Name, status.Upgrade)
		}
		for _, s := range status.Structures {
			if s.FeatureLevel > status.Upgrade.FinalLevel {
				w.fail("upgrade", "%q has level %d on %s, before the upgrade is final", s.Name, s.FeatureLevel, p.Name)
			}
		}
	}
}

// checkUpgrade runs after the faults. All nodes must agree, and a confirmed finalization must have lasted.
func (w *world) checkUpgrade() {
	if !w.on["upgrade"] {
		return
	}
	w.checkGate()
	for began := time.Now(); ; time.Sleep(second) {
		states := make(map[copycat.UpgradeStatus]*virtual.Process)
		open := false
		for _, p := range w.c.Running() {
			u := p.Node.Status().Upgrade
			u.FinalizesAt = time.Time{}
			states[u], open = p, open || u.Open
		}
		undone := open && w.finalization.confirmed.Load() && !w.wiped.Load() // a node that was cut off may have had the only record
		if len(states) == 1 && !undone {
			return
		}
		if time.Since(began) > recovery {
			w.fail("upgrade", "finalized: %v, but the nodes have %v", w.finalization.confirmed.Load(), states)
			return
		}
	}
}

func TestOpenUpgradeUnderFaults(t *testing.T) {
	long.Only(t)
	t.Parallel()
	run(t, fixedPlan(1, 3, 45*time.Second, "upgrade", "expiry", "store", "queue", "log", "add-shard", "backup", "isolate", "crash"))
}
