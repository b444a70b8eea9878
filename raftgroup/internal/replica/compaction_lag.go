package replica

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/retention"
)

// testSnapshotEntries is the SnapshotEntries up to which no extra log stays. Tests set so low a value to see snapshots loaded.
const testSnapshotEntries = 100

// laggards keeps the log for readers that are a little behind, so that no snapshot replaces their changes.
type laggards struct {
	remote  retention.Remote
	holding bool // the last compaction has left log for them
	purged  bool // the held snapshot is much smaller than the one before
}

// keep lowers a compaction index for those readers, as far as the node can afford it.
func (l *laggards) keep(g *Replica, index uint64) uint64 {
	if g.host.FixedTail {
		return index
	}
	kept := index
	if horizon, err := g.lagHorizon(); err == nil && horizon < index {
		readers, until := l.readers(g, horizon)
		kept = readers.Keep(index, func(from, limit uint64) bool {
			if !g.snapshotFacts().HasSpaceForLog(g.state.Announced.Ref.Size) {
				return false
			}
			g.host.longLogs.add(g)
			bytes := retention.BytesAfter(from, func(bytes uint64) (uint64, error) { return g.host.Log.TailStart(g.localID, index, bytes) })
			return g.host.lagBudget.Reserve(g.localID, bytes, limit)
		})
		g.host.lagReviews.Set(g, until)
	}
	if l.holding = kept < index; !l.holding {
		l.release(g)
	}
	return kept
}

// lagHorizon returns the oldest position at which a reader is only a little behind.
func (g *Replica) lagHorizon() (uint64, error) {
	return retention.Horizon(g.state.Index, func(bytes uint64) (uint64, error) { return g.host.Log.TailStart(g.localID, g.state.Index, bytes) })
}

func (l *laggards) release(g *Replica) {
	g.host.lagBudget.Release(g.localID)
	g.host.lagReviews.Set(g, time.Time{})
}

// readers returns the readers of the log, and when time alone changes them.
func (l *laggards) readers(g *Replica, horizon uint64) (readers retention.Lag, until time.Time) {
	readers = retention.Lag{Horizon: horizon, Unknown: retention.Nobody}
	if g.state.Options.SnapshotEntries <= testSnapshotEntries {
		return readers, until
	}
	for _, s := range g.sessions.subs {
		if s.started && !s.IsProxy() {
			readers.Known = append(readers.Known, s.port.Delivered())
		}
	}
	matches := map[id.Node]uint64{g.host.Node: g.state.Index}
	if g.isLeader() {
		for member, match := range g.rn.matches() {
			matches[g.state.Members[member]] = max(matches[g.state.Members[member]], match)
		}
	}
	anyUnknown := false
	for _, s := range g.state.Sessions.Live {
		switch match := matches[s.Node]; {
		case s.IsProxy():
		case match == 0: // a new leader knows nothing of a member that is cut off
			anyUnknown = true
		default:
			readers.Known = append(readers.Known, match)
		}
	}
	if !l.purged {
		readers.Unknown, until = l.remote.Unknown(anyUnknown, horizon, g.now)
	}
	return readers, until
}

// onQuiescing follows an offer to quiesce. A leader makes one when every member has the whole log, except the absent ones.
func (l *laggards) onQuiescing(g *Replica, offer *grouppb.Quiet) {
	if !l.holding || offer.SubscriberAbsent {
		return
	}
	for _, s := range g.state.Sessions.Live {
		if _, member := g.state.ReplicaOn(s.Node); !member {
			return
		}
	}
	if l.remote.OnAllCurrent(offer.Index, g.now) {
		g.trimNow()
	}
}

// lagReview has a replica check whether it still keeps log for lagging readers.
type lagReview struct{}

func (lagReview) handle(g *Replica) {
	if g.store.laggards.holding && g.isRunning() {
		g.trimNow()
		g.wakeLeader()
		g.quietness.wakeUp(g, id.Node{}) // the next offer to quiesce says whether all are current
	}
}

// wakeLeader precedes work that wakes a quiesced follower, which would otherwise wait for heartbeats in vain.
func (g *Replica) wakeLeader() {
	if g.quietness.quiet && !g.isLeader() {
		g.tellReplica(id.Replica(g.lead), encodeQuiet(grouppb.Quiet_WAKE, 0, 0))
	}
}
