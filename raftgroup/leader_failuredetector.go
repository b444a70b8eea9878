package raftgroup

import (
	"maps"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

const (
	// catchUpTimeout is how long a learner that has not caught up may stay where it
	// is before a voter is made elsewhere, beside the time for its snapshot.
	catchUpTimeout = 5 * time.Minute
	// standTime is how often the node of a voter that is heard of, is behind and comes no further is
	// asked whether its disk hangs. It is first asked after silenceTime: the lead may not last for longer.
	standTime = time.Minute
	// hangTimeout is how long a node's log may answer nothing before its disk is taken to hang.
	hangTimeout = 10 * time.Minute
	// ownHangTimeout is how long a leader's own disk may hang at most, however long a restart may take: its
	// group stands still once too much waits for that.
	ownHangTimeout = time.Minute
	// arrivalTimeout is how long a voter may be behind and come no further although its disk
	// does not hang. Over a connection that carries 256 KiB in ten seconds, the largest change is
	// there within 65 minutes, also behind 64 MiB for other groups.
	arrivalTimeout = 2 * time.Hour
	// minSnapshotRate is what a snapshot is taken to travel with, in bytes a second:
	// only its end shows that it was under way, so this errs on the side of waiting.
	minSnapshotRate = 1 << 20
)

// memberHealth is what a leader remembers of a member between two looks at the membership; zero:
// all is well.
type memberHealth struct {
	silentSince time.Time // since when raft does not hear of it
	goneSince   time.Time // since when gossip does not see its node either, or it has stopped
	idleSince   time.Time // of a learner: since when nobody needs it
	askedAt     time.Time // when its node was asked for it
	unseen      bool      // of a learner, whoever hears of it: gossip does not see its node
	unwell      bool      // see isUnwell; as of the last look, since the group may have rested from then on
	absent      bool      // its node has it no more
	stopped     bool      // its node says that it has stopped, or it hangs
	reported    bool      // as lost

	// Where it has got to, if it has not caught up: since when it comes no further, and how long it may.
	match    uint64
	since    time.Time
	timeout  time.Duration
	learner  bool // it was one then
	hangs    bool // its node says that it does nothing more; of one that has not caught up
	unserved bool // the log that it needs is gone here, and the snapshot does not list it
}

// isStuck reports whether a member that has not caught up has come no further for long. A learner may be
// heard of for hours, and never get the snapshot that it needs. The vote of such a voter is worth nothing.
// That its replica had stopped, which hangs says, does not count for a learner: it may be fetching its
// snapshot since it started again.
func (m *memberHealth) isStuck(now time.Time) bool {
	return !m.since.IsZero() && now.Sub(m.since) >= m.timeout
}

// isUnwell reports whether a leader has not heard of a member for a while, or that has come no further: it is
// given no task that another one can do.
func (g *Group) isUnwell(r id.Replica) bool { return g.leader.rebalancer.members[r].unwell }

// note remembers how a member is.
func (b *rebalancer) note(r id.Replica, m memberHealth) {
	if m == (memberHealth{}) {
		delete(b.members, r)
		return
	}
	put(&b.members, r, m)
}

// restartWaits has the waits for others begin anew, as a new leader's do.
func (b *rebalancer) restartWaits(now time.Time) {
	restart := func(all ...*time.Time) {
		for _, since := range all {
			if !since.IsZero() {
				*since = now
			}
		}
	}
	restart(&b.noSpareSince, &b.unseenSince, &b.betterSince)
	for r, m := range b.members {
		restart(&m.silentSince, &m.goneSince, &m.idleSince, &m.since)
		b.members[r] = m
	}
}

// trackProgress notes since when a member comes no further: one that lacks something committed, or a
// learner that does not follow (raft forgets now and then, for a moment, that one does). A voter
// that gets a snapshot may take hours; the leader itself waits for its disk alone.
func (b *rebalancer) trackProgress(g *Group, r id.Replica, pr *tracker.Progress, follows bool, commit uint64) {
	m := b.members[r]
	switch {
	case pr.Match >= commit && (follows || !pr.IsLearner):
		m.forgetProgress()
	case m.since.IsZero() || m.match != pr.Match || m.learner != pr.IsLearner:
		m.match, m.since, m.timeout, m.learner, m.hangs, m.unserved = pr.Match, g.now, arrivalTimeout, pr.IsLearner, false, false
		if pr.IsLearner {
			m.timeout = g.catchUpTime()
		} else if r == g.self {
			m.timeout = min(g.host.cfg.ReplaceAfter, ownHangTimeout)
		}
	}
	if !pr.IsLearner && !m.since.IsZero() && pr.State == tracker.StateSnapshot {
		m.timeout = math.MaxInt64
	}
	b.note(r, m)
}

func (m *memberHealth) forgetProgress() {
	m.match, m.since, m.timeout, m.learner, m.hangs, m.unserved = 0, time.Time{}, 0, false, false, false
}

// noteUnserved notes whether there is nothing to send to a member, until a newer snapshot is made.
func (b *rebalancer) noteUnserved(r id.Replica, so bool) {
	m := b.members[r]
	m.unserved = so && !m.since.IsZero()
	b.note(r, m)
}

// catchUpTime is how long a learner may come no further.
func (g *Group) catchUpTime() time.Duration {
	rate := float64(minSnapshotRate)
	if l := g.host.cfg.SnapshotBandwidth; l > 0 {
		rate = min(rate, float64(l)/transferWorkers)
	}
	return catchUpTimeout + time.Duration(float64(g.snaps.held.Size)/rate*float64(time.Second))
}

// detectLost finds out who is lost: a member that neither raft nor gossip has heard
// of for the whole grace period, by this leader's clock; one that has stopped
// on its node for as long, or hangs; and one whose node says that it is not there.
func (b *rebalancer) detectLost(g *Group, v *planner.View) {
	maps.DeleteFunc(b.members, func(r id.Replica, _ memberHealth) bool { _, member := v.Members[r]; return !member })
	unseen := false
	for _, r := range slices.Sorted(maps.Keys(v.Members)) {
		node, m := v.Members[r], b.members[r]
		live := slices.ContainsFunc(v.Nodes, func(n planner.Node) bool { return n.ID == node })
		learner := slices.Contains(v.Conf.GetLearners(), uint64(r))
		m.unseen = learner && !live
		unseen = unseen || m.unseen
		trackSince(&m.silentSince, !v.Active[r], g.now)
		lost := false
		if v.Active[r] {
			// A slow link looks the same from here as a disk that hangs, so its node is asked.
			if !learner && r != g.self && !m.since.IsZero() && g.now.Sub(m.since) >= silenceTime && g.now.Sub(m.askedAt) >= standTime {
				m.askedAt = g.now
				g.host.askHosting(g, r, node)
			}
			lost = !learner && (m.hangs || m.isStuck(g.now))
			m.goneSince, m.absent, m.stopped = time.Time{}, false, lost
			m.reported = m.reported && lost
			delete(v.Stopped, r)
		} else {
			if !learner && g.now.Sub(m.silentSince) >= silenceTime {
				m.forgetProgress() // it may be another process when it is heard of again
			}
			if live && g.now.Sub(m.silentSince) >= silenceTime && g.now.Sub(m.askedAt) >= silenceTime {
				m.askedAt = g.now
				g.host.askHosting(g, r, node)
			}
			trackSince(&m.goneSince, !live || m.stopped, g.now)
			lost = m.absent || !live && v.Removed[r] || !m.goneSince.IsZero() && g.now.Sub(m.goneSince) >= g.host.cfg.ReplaceAfter
		}
		long := func(since time.Time) bool { return !since.IsZero() && g.now.Sub(since) >= silenceTime }
		m.unwell = long(m.silentSince) || long(m.since)
		if lost {
			put(&v.Lost, r, true)
			put(&v.Stopped, r, m.stopped)
			m.reportLost(g, r, node)
		}
		b.note(r, m)
	}
	trackSince(&b.unseenSince, unseen, g.now) // of all: where subscribers come and go, one has always just gone
}

// reportLost tells once that a replica is lost.
func (m *memberHealth) reportLost(g *Group, r id.Replica, node id.Node) {
	if m.reported {
		return
	}
	m.reported = true
	g.log.Warn("replica is lost", "lost", uint64(r), "node", node.String(), "ghost", m.absent)
	g.emit(Event{Kind: EventReplicaLost, Replica: r, Node: node})
}

// onHosting hears what a node says of a replica that it should have.
func (b *rebalancer) onHosting(g *Group, r id.Replica, h grouppb.HostingResponse_Hosting) {
	if !g.isLeader() {
		return
	}
	m := b.members[r]
	stopped := h == grouppb.HostingResponse_STOPPED
	m.hangs = stopped && !m.since.IsZero()
	switch {
	case m.silentSince.IsZero(): // raft has heard of it meanwhile
	case h == grouppb.HostingResponse_ABSENT:
		m.absent = true
	default:
		m.stopped = stopped
	}
	b.note(r, m)
}

// hostingRequest names the call that asks a node for a replica.
type hostingRequest struct {
	g       *Group
	replica id.Replica
}

// askHosting asks a node whether it has a replica that it should have.
func (h *Host) askHosting(g *Group, r id.Replica, node id.Node) {
	h.jobs.inquiries.addAlone(hostingRequest{g, r}, func() {
		var resp grouppb.HostingResponse
		if err := h.ask(h.ctx, node, methodHosting, g.named(r), &resp); err != nil {
			g.log.Debug("node does not say whether it has a replica", "node", node.String(), "error", err)
			return
		}
		g.call(func() { g.leader.rebalancer.onHosting(g, r, resp.Hosting) })
	})
}

// serveHosting says whether this node has a replica. That it has not is for
// good: a member was durable here before the group added it, nobody makes a
// replica of an ID that was used, and one that was set aside stays so until an
// operator says otherwise. Were it wrong, the group would have removed a
// replica without need, which harms nothing: it hears of it when it asks.
func (h *Host) serveHosting(request []byte) (protoMessage, error) {
	var req grouppb.ReplicaRequest
	if err := decode(request, &req); err != nil {
		return nil, err
	}
	key, err := groupKey(&req)
	if err != nil {
		return nil, err
	}
	g, r := h.replica(key), id.Replica(req.Replica)
	here := g != nil && g.self == r
	resp := &grouppb.HostingResponse{Hosting: grouppb.HostingResponse_HELD}
	switch {
	case here && g.hasStopped(), h.isRestarting(key, r):
		resp.Hosting = grouppb.HostingResponse_STOPPED
	case !here && !h.isPrepared(key.Structure, r):
		resp.Hosting = grouppb.HostingResponse_ABSENT
	case h.logHasFailed(), h.logHangs(): // whether it was started or not
		resp.Hosting = grouppb.HostingResponse_STOPPED
	}
	return resp, nil
}

// hasStopped reports whether this replica has stopped, or cannot start without a snapshot that is lost.
func (g *Group) hasStopped() bool {
	st := g.Status()
	return st.Failed || st.Role == RoleAwaitingSnapshot && g.files.lost.Load()
}

// logHangs reports whether the log has answered nothing for hangTimeout. It finds out from one
// call to the next.
func (h *Host) logHangs() bool { return h.cfg.Clock.Now().Sub(h.probeLog().at) >= hangTimeout }

// logProbe is an empty write, which the log answers when all before it is written.
type logProbe struct {
	at       time.Time
	answered chan struct{}
}

// probeLog returns the probe that the log has not answered yet, or a new one.
func (h *Host) probeLog() *logProbe {
	p := &logProbe{at: h.cfg.Clock.Now(), answered: make(chan struct{})}
	for !h.logProbe.CompareAndSwap(nil, p) {
		if other := h.logProbe.Load(); other != nil {
			return other
		}
	}
	h.log.Submit(nil, func(error) {
		h.logProbe.Store(nil)
		close(p.answered)
	})
	return p
}

// isPrepared reports whether a replica waits here for its birth to be decided,
// or is being made.
func (h *Host) isPrepared(s id.Structure, r id.Replica) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range h.prepared {
		if p.Genesis.Group.Structure == s && p.group.self == r {
			return true
		}
	}
	for _, being := range h.creating {
		if being == s {
			return true
		}
	}
	return false
}

// Missing says what a leader knows of a member that it does not hear of.
type Missing struct {
	// Since is when the leader began to miss it, by the host's clock. A new leader
	// begins anew.
	Since time.Time
	// GiveUp is when the member is given up if nobody hears of it until then: a
	// voter is replaced, a learner removed. Zero: it is given up already (Lost), or
	// will not be, since its node lives.
	GiveUp time.Time
	Lost   bool
	// Fate says, for people, what comes of it where the time alone does not:
	// "no node can take its place".
	Fate string
}

// missingMembers lists the members that this leader misses. It looks at what detectLost
// and View.Decide have found out.
func (b *rebalancer) missingMembers(g *Group, v *planner.View) map[id.Replica]Missing {
	var out map[id.Replica]Missing
	for r, m := range b.members {
		counts := !m.goneSince.IsZero()
		if v.Active[r] || !counts && !v.Silent[r] && !v.Lost[r] {
			continue // not for long enough to say anything of it
		}
		missing := Missing{Since: m.silentSince, Lost: v.Lost[r], Fate: v.Fate(r, v.Lost[r], counts)}
		if counts && !missing.Lost {
			missing.GiveUp = m.goneSince.Add(g.host.cfg.ReplaceAfter)
		}
		put(&out, r, missing)
	}
	return out
}

// showMissing has the status show whom the leader misses.
func (b *rebalancer) showMissing(g *Group, v *planner.View) {
	if now := b.missingMembers(g, v); !maps.Equal(now, b.shownMissing) {
		b.shownMissing, g.statusDirty = now, true
	}
}
