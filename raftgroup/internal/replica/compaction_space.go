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

// walLow says that the node's WAL no longer has space for extended logs.
type walLow struct{}

func (walLow) handle(g *Replica) { g.carryOut(g.snaps.ShortenLog(g.snapshotFacts())) }

// extendedLogs are a node's replicas that have kept an extended log: see package snapkeeper. It is safe for concurrent use.
type extendedLogs struct {
	replicas sched.Alarms[*Replica] // the times do not matter: all are taken together
	watched  atomic.Bool            // there may be any
}

// add has a replica get a walLow when the WAL runs out of headroom, even while it is quiesced.
func (l *extendedLogs) add(g *Replica) {
	l.replicas.Set(g, g.now)
	l.watched.Store(true)
}

// watch tells all replicas together, because a segment is freed only when none of them needs it.
func (l *extendedLogs) watch(h *Runtime) {
	if !l.watched.Load() || h.walHeadroom() >= 0 {
		return
	}
	l.watched.Store(false) // first: add does the reverse, so no replica is left unwatched
	for _, g := range l.replicas.Take(time.Time{}, true) {
		g.Post(walLow{})
	}
}

// walHeadroom returns how much the WAL's segments may grow beside extended logs, which may be negative. The last quarter
// before entries move to the cold store is left for what is written while the replicas fetch their snapshots.
func (h *Runtime) walHeadroom() int64 {
	used, limit := h.Log.SegmentSpace()
	return limit/4*3 - used
}

// logSize is a measurement of the log of all groups on a node.
type logSize struct {
	bytes uint64
	at    time.Time
}

// logBytes returns the size of the log of all groups. Measuring visits every group, so a result is reused for a tick.
func (h *Runtime) logBytes(now time.Time) uint64 {
	if last := h.logSize.Load(); last != nil && now.Sub(last.at).Abs() < h.TickInterval {
		return last.bytes
	}
	stats := h.Log.Stats()
	size := &logSize{bytes: uint64(stats.SegmentBytes) + stats.ColdBytes, at: now}
	h.logSize.Store(size)
	return size.bytes
}
