package replica

import (
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// spaceLow says that the node can no longer afford long logs.
type spaceLow struct{}

func (spaceLow) handle(g *Replica) {
	g.carryOut(g.snaps.TakeNewest(g.snapshotFacts()))
	lagReview{}.handle(g)
}

// longLogs are a node's replicas that keep extra log, before an optional snapshot or for lagging readers.
// It is safe for concurrent use.
type longLogs struct {
	replicas sched.Alarms[*Replica] // the times do not matter: all are taken together
	need     atomic.Uint64          // the most free space that any of them needs; 0: there is none
}

// add has a replica get a spaceLow when the disk lacks space for the log before its newest snapshot, even while it is quiesced.
func (l *longLogs) add(g *Replica) {
	need := g.onDisk().SpaceForLog(g.state.Announced.Ref.Size)
	l.replicas.Set(g, g.now)
	for old := l.need.Load(); old < need && !l.need.CompareAndSwap(old, need); {
		old = l.need.Load()
	}
}

// watch tells the replicas when the disk runs low. It asks the disk in a job, because that may hang.
func (l *longLogs) watch(h *Runtime) {
	if l.need.Load() == 0 {
		return
	}
	h.Jobs.Files.AddOnce(l, func() {
		if !h.DiskFull.Load() && h.Snapshots.HasRoom(l.need.Load()) {
			return
		}
		l.need.Store(0) // first: add does the reverse, so no replica is left without a need
		for _, g := range l.replicas.Take(time.Time{}, true) {
			g.Post(spaceLow{})
		}
	})
}
