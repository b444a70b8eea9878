package relay

import (
	"log/slog"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

const (
	// relayPause is how long a learner that had a gap is sent everything
	// directly; it doubles with each gap.
	relayPause    = 5 * time.Second
	maxRelayPause = 5 * time.Minute
	// relayTimeout is how long a relay waits for the entries of an append that
	// it is to pass on: longer than a message may be behind another one.
	relayTimeout = 3 * time.Second
	// relayHold is how long a relay keeps appends at most while earlier ones are
	// still on their direct way, which is long where a link is full: those shall
	// arrive first. The leader lets go of them when they have been answered.
	relayHold = 2500 * time.Millisecond
	// relayedLately is for how long after the last relayed append a gap is
	// thought to be the relay's.
	relayedLately = 10 * time.Second
	// MaxQueued bounds the appends that wait so, for one group; with many learners, a window for each.
	MaxQueued = 1024
)

// Routes says which learners a leader sends to by way of whom.
type Routes struct {
	to    map[id.Replica]*route
	heard map[id.Replica]time.Time // when each relay last answered anything
	flows map[uint64]flow          // of the members that raft streams to, as of this Ready; empty: not looked at yet
}

// flow is how far raft has come with a member. Raft tells only of all members at once, sorted: for each of
// 200 appends, that took longer than all else.
type flow struct{ match, next uint64 }

// NeedsFlows reports whether AddFlow has to see every member before Streams or Order is called.
func (r *Routes) NeedsFlows() bool { return len(r.flows) == 0 }

// AddFlow takes one member's progress, as RawNode.WithProgress reports it.
func (r *Routes) AddFlow(member uint64, _ raft.ProgressType, pr tracker.Progress) {
	if pr.State == tracker.StateReplicate { // as the leader's own is
		lazymap.Put(&r.flows, member, flow{pr.Match, pr.Next})
	}
}

// Streams reports whether Raft streams entries to a member.
func (r *Routes) Streams(member uint64) bool {
	_, streams := r.flows[member]
	return streams
}

// OnUnreachable records that Raft has stopped streaming to a member.
func (r *Routes) OnUnreachable(member uint64) { delete(r.flows, member) }

// ForgetFlows is called when raft may have gone on.
func (r *Routes) ForgetFlows() { clear(r.flows) }

// route is the way to one learner, by way of a relay.
type route struct {
	via     id.Replica
	moved   time.Time // when the learner last answered an append, or had nothing left to answer
	relayed time.Time // when an append last went this way
	last    bool      // the last append went this way
	fence   uint64    // the last index that went directly, until it is answered
	gap     time.Time // when the learner last missed something
	pause   time.Duration
}

// Tick chooses a relay for each distant learner. It also forgets the flows.
func (r *Routes) Tick(st *grouplog.State, self id.Node, centers map[id.Node]string, isUnwell func(id.Replica) bool, now time.Time) {
	own := centers[self]
	relays := make(map[string]id.Replica) // by data center
	for _, list := range [][]uint64{st.Conf.GetVoters(), st.Conf.GetLearners()} {
		for _, v := range list { // in ascending order
			if at, live := centers[st.Members[id.Replica(v)]]; live && at != own && relays[at] == 0 && !isUnwell(id.Replica(v)) {
				relays[at] = id.Replica(v)
			}
		}
	}
	var found Routes
	for _, l := range st.Conf.GetLearners() {
		to := id.Replica(l)
		at, live := centers[st.Members[to]]
		via := relays[at]
		if !live || via == 0 || via == to {
			continue
		}
		x := r.to[to]
		if x == nil || x.via != via {
			x = &route{via: via}
		}
		if x.pause > 0 && now.Sub(x.gap) > 2*maxRelayPause {
			x.pause = 0
		}
		lazymap.Put(&found.to, to, x)
		heard, known := r.heard[via]
		if !known {
			heard = now // its answers were not noted so far, and it is not unwell
		}
		lazymap.Put(&found.heard, via, heard)
	}
	*r = found
}

// IsEmpty reports whether no learner has a relay.
func (r *Routes) IsEmpty() bool { return len(r.to) == 0 }

// Via returns a learner's relay, or 0, and whether a recent gap has paused its use.
func (r *Routes) Via(learner uint64, now time.Time) (via id.Replica, paused bool) {
	x := r.to[id.Replica(learner)]
	if x == nil {
		return 0, false
	}
	return x.via, x.paused(now)
}

// HeardAt returns when a relay last answered.
func (r *Routes) HeardAt(via id.Replica) time.Time { return r.heard[via] }

// OnSent records which way an append took to a learner that has a relay.
func (r *Routes) OnSent(learner uint64, viaRelay bool, now time.Time) {
	x := r.to[id.Replica(learner)]
	if x.last = viaRelay; viaRelay {
		x.relayed = now
	}
}

// Order returns the order for an append to a learner that has a relay, if both streams flow and the
// relay's is not behind.
func (r *Routes) Order(m *raftpb.Message, silenceLimit time.Duration, now time.Time, log *slog.Logger) (Order, bool) {
	x := r.to[id.Replica(m.GetTo())]
	last, lastTerm := m.GetIndex(), m.GetLogTerm()
	if n := len(m.GetEntries()); n > 0 {
		last, lastTerm = m.GetEntries()[n-1].GetIndex(), m.GetEntries()[n-1].GetTerm()
	}
	learner, streams := r.flows[m.GetTo()]
	switch {
	case !streams:
		return Order{}, false
	case learner.match >= m.GetIndex():
		x.moved, x.fence = now, 0 // no earlier append is in flight: one that was lost must not be waited for
	case !x.last:
		x.moved, x.fence = now, m.GetIndex()
	case now.Sub(x.moved) >= silenceLimit: // what was relayed does not come
		x.onGap(id.Replica(m.GetTo()), now, log)
		return Order{}, false
	}
	if via, streams := r.flows[uint64(x.via)]; !streams || via.next <= last {
		return Order{}, false
	}
	order := Order{append: m, count: uint64(len(m.GetEntries())), lastTerm: lastTerm}
	if learner.match < x.fence {
		order.hold = uint64(relayHold / time.Millisecond)
	}
	return order, true
}

// OnAnswer hears of a replica.
func (r *Routes) OnAnswer(m *raftpb.Message, now time.Time) {
	from := id.Replica(m.GetFrom())
	if _, relays := r.heard[from]; relays {
		r.heard[from] = now
	}
	if x := r.to[from]; x != nil && m.GetType() == raftpb.MsgAppResp {
		x.moved = now
	}
}

// Resume is for a leader that wakes. Its relays agreed to quiesce, and the host has watched their nodes since, so
// their silence counts from now. The exception is a relay on the node whose failure woke the leader.
func (r *Routes) Resume(members map[id.Replica]id.Node, suspect id.Node, now time.Time) {
	for via := range r.heard {
		if members[via] != suspect {
			r.heard[via] = now
		}
	}
}

// OnGap hears that a replica misses what comes before an append.
func (r *Routes) OnGap(from id.Replica, now time.Time, log *slog.Logger) {
	if x := r.to[from]; x != nil && !x.relayed.IsZero() && now.Sub(x.relayed) <= relayedLately && !x.paused(now) {
		x.onGap(from, now, log)
	}
}

// paused tells whether a gap is too recent to try again.
func (x *route) paused(now time.Time) bool { return x.pause > 0 && now.Sub(x.gap) < x.pause }

func (x *route) onGap(from id.Replica, now time.Time, log *slog.Logger) {
	x.gap, x.pause = now, min(max(2*x.pause, relayPause), maxRelayPause)
	log.Debug("relayed appends had a gap: sending directly for a while", "to", uint64(from), "relay", uint64(x.via), "pause", x.pause)
}
