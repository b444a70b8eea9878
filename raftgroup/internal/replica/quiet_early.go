package replica

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// The heartbeats between a write and Config.QuietAfter cost many times as much as the write. On a host with many
// groups in use, and in a group that serves a fleet of clients, a leader therefore offers quiescence as soon as every
// member has a write. The conditions of the offer and of the agreement are the usual ones, so only the timing differs.
//
// An idle replica records its commit index after a second, and frees its buffers when it quiesces. One that quiesces
// early does both at the usual times, from alarms. Doing them at once would add a sync to each write, and slow the next.

// sparseGap is the time between two writes from which quiescing costs less than the heartbeats that it saves.
const sparseGap = 500 * time.Millisecond

// fleetSize is the number of learners on clients from which a group quiesces early.
const fleetSize = 7

// writePace is what a leader has seen of the writes to its group, at the ticks at which it was idle.
type writePace struct {
	index   uint64    // the end of the log
	seenAt  time.Time // when that was first seen
	offerAt time.Time // from when an early offer may be made; zero: not before the next write
}

// observe notes the end of the log. A group that is written often has to be idle for sparseGap first.
func (p *writePace) observe(index uint64, now time.Time) {
	if index == p.index {
		return
	}
	p.offerAt = now
	if now.Sub(p.seenAt) < sparseGap {
		p.offerAt = now.Add(sparseGap)
	}
	p.index = index
	p.seenAt = now
}

// awaitNextWrite rules out an early offer until the log grows. A leader that wakes for another reason, such as
// a change of the nodes, needs time to find out which members answer.
func (p *writePace) awaitNextWrite() { p.offerAt = time.Time{} }

// mayQuiesceEarly reports whether an idle leader need not wait for Config.QuietAfter. The catalog's always waits.
func (g *Replica) mayQuiesceEarly() bool {
	if g.host.QuietAfter > hostenv.DefaultQuietAfter || g.first.Load() {
		return false
	}
	offerAt := g.leader.pace.offerAt
	isDue := !offerAt.IsZero() && !g.now.Before(offerAt)
	return isDue && (g.host.activity.hasManyGroups() || g.servesFleet())
}

// servesFleet reports whether the group has at least fleetSize learners on clients.
func (g *Replica) servesFleet() bool {
	clients := 0
	for _, learner := range g.state.Conf.GetLearners() {
		if g.host.IsClient(g.state.Members[id.Replica(learner)]) {
			clients++
		}
	}
	return clients >= fleetSize
}

// LeaderSilent tells a quiesced voter that the host suspects its leader's node.
type LeaderSilent struct{ Node id.Node }

// handle wakes a voter that would still be active without the fleet, so that the fleet does not delay its failover.
func (r LeaderSilent) handle(g *Replica) {
	if g.quietness.deferred != deferredNothing && g.servesFleet() {
		g.quietness.wakeUp(g, r.Node)
	}
}

// kind is the message that makes the offer. After an early one, a follower has to record the commit index later.
func (o *quietOffer) kind() grouppb.Quiet_Kind {
	if o.early {
		return grouppb.Quiet_EARLY_OFFER
	}
	return grouppb.Quiet_OFFER
}

// timeout is how long the leader waits for all members to agree before it repeats the offer.
func (o *quietOffer) timeout() time.Duration {
	if o.early {
		return sparseGap
	}
	return offerTimeout
}

// deferredWork is the next thing that a replica has to do after it has quiesced early.
type deferredWork uint8

const (
	deferredNothing deferredWork = iota
	deferredCommit               // record the commit index
	deferredTrim                 // free the buffers
)

func (q *quietness) deferWork(g *Replica, work deferredWork, delay time.Duration) {
	q.deferred = work
	g.host.deferred.Set(g, g.now.Add(delay))
}

// deferredWorkDue is the alarm for deferredWork. It does nothing if the replica has woken since.
type deferredWorkDue struct{}

func (deferredWorkDue) handle(g *Replica) {
	if !g.isRunning() {
		return
	}
	switch q := &g.quietness; q.deferred {
	case deferredCommit:
		g.disk.recordCommit(g)
		q.deferWork(g, deferredTrim, hostenv.DefaultQuietAfter-recordCommitAfter)
	case deferredTrim:
		q.deferred = deferredNothing
		q.trim(g)
	case deferredNothing:
	}
}

// recordsCommitQuiesced reports whether the only write in flight is that of deferredCommit, which wakes no replica.
func (g *Replica) recordsCommitQuiesced() bool {
	return g.quietness.quiet && len(g.disk.appends) == 1 && g.disk.appends[0].onlyCommit
}
