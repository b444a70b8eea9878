package replica

import (
	"encoding/binary"
	"log/slog"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// An entry crosses the WAN once for each data center, and not for each replica
// there. To the learners of another data center that has a voter (or to all of
// its learners but one), the leader sends appends without their entries, by way
// of that replica: the relay. It has the same entries from an append of its own,
// puts them back, and passes the append on.
//
// What the learner gets is the leader's append, byte for byte: a range of a log
// is the same wherever its last index has the same term. Its answers go to the
// leader directly. To raft a relay is a network that delays, and may lose, what
// goes to the learner: a learner with a gap says so, is sent directly what it
// misses, and goes on without the relay for a while. Voters are never
// relayed to: a commit must not wait for a third node.
//
// Appends without entries take the same way, or they would arrive before those
// with entries, which raft takes for a gap.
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
	// maxRelayed bounds the appends that wait so, for one group; with many learners, maxRelayedEach for each.
	maxRelayed, maxRelayedEach = 1024, maxInflight
	// catchUpPerStep is how many appends of old entries a relay reads and passes on in one step.
	catchUpPerStep = maxSendReadBytes / maxMessageBytes
)

// routes says which learners a leader sends to by way of whom.
type routes struct {
	to    map[id.Replica]*route
	heard map[id.Replica]time.Time // when each relay last answered anything
	flows map[uint64]flow          // of the members that raft streams to, as of this Ready; empty: not looked at yet
}

// flow is how far raft has come with a member. Raft tells only of all members at once, sorted: for each of
// 200 appends, that took longer than all else.
type flow struct{ match, next uint64 }

// flowOf tells how far raft has come with a member, if it streams to it.
func (r *routes) flowOf(rn *raftNode, member uint64) (f flow, streams bool) {
	if len(r.flows) == 0 {
		rn.WithProgress(func(p uint64, _ raft.ProgressType, pr tracker.Progress) {
			if pr.State == tracker.StateReplicate { // as the leader's own is
				lazymap.Put(&r.flows, p, flow{pr.Match, pr.Next})
			}
		})
	}
	f, streams = r.flows[member]
	return f, streams
}

// forgetFlows is called when raft may have gone on.
func (r *routes) forgetFlows() { clear(r.flows) }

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

// tick looks where the replicas are.
func (r *routes) tick(st *grouplog.State, self id.Node, centers map[id.Node]string, isUnwell func(id.Replica) bool, now time.Time) {
	own := centers[self]
	relays := make(map[string]id.Replica) // by data center
	for _, list := range [][]uint64{st.Conf.GetVoters(), st.Conf.GetLearners()} {
		for _, v := range list { // in ascending order
			if at, live := centers[st.Members[id.Replica(v)]]; live && at != own && relays[at] == 0 && !isUnwell(id.Replica(v)) {
				relays[at] = id.Replica(v)
			}
		}
	}
	var found routes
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

// viaRelay sends an append by way of a relay. False: it has to go directly.
func (r *routes) viaRelay(g *Replica, m *raftpb.Message) bool {
	x := r.to[id.Replica(m.GetTo())]
	if x == nil {
		return false
	}
	// A quiesced leader sends its first append before it wakes: see resume.
	trusted := g.quietness.quiet || g.now.Sub(r.heard[x.via]) < g.silenceLimit()
	x.last = g.isLeader() && trusted && !x.paused(g.now) && x.send(g, m)
	if x.last {
		x.relayed = g.now
	}
	return x.last
}

// send sends an append by way of the relay, if both streams flow and the
// relay's is not behind.
func (x *route) send(g *Replica, m *raftpb.Message) bool {
	last, lastTerm := m.GetIndex(), m.GetLogTerm()
	if n := len(m.GetEntries()); n > 0 {
		last, lastTerm = m.GetEntries()[n-1].GetIndex(), m.GetEntries()[n-1].GetTerm()
	}
	learner, streams := g.leader.routes.flowOf(g.rn, m.GetTo())
	switch {
	case !streams:
		return false
	case learner.match >= m.GetIndex():
		x.moved = g.now
	case !x.last:
		x.moved, x.fence = g.now, m.GetIndex()
	case g.now.Sub(x.moved) >= g.silenceLimit(): // what was relayed does not come
		x.onGap(id.Replica(m.GetTo()), g.now, g.log)
		return false
	}
	relay, streams := g.leader.routes.flowOf(g.rn, uint64(x.via))
	_, behind := g.leader.backlogs[uint64(x.via)]
	node, known := g.nodeOf(x.via)
	if !streams || relay.next <= last || behind || !known {
		return false
	}
	var hold time.Duration
	if learner.match < x.fence {
		hold = relayHold
	}
	payload := binary.AppendUvarint([]byte{wire.KindRelay}, uint64(hold/time.Millisecond))
	payload = binary.AppendUvarint(payload, uint64(len(m.GetEntries())))
	payload = binary.AppendUvarint(payload, lastTerm)
	payload, err := proto.MarshalOptions{}.MarshalAppend(payload, withEntries(m, nil))
	if err == nil {
		err = g.host.Network.Send(node, api.Message{Group: g.key, From: g.self, To: x.via, Payload: payload})
	}
	if err != nil {
		g.log.Debug("append not sent by way of a relay", "to", m.GetTo(), "relay", uint64(x.via), "error", err)
		return false
	}
	return true
}

// onAnswer hears of a replica.
func (r *routes) onAnswer(m *raftpb.Message, now time.Time) {
	from := id.Replica(m.GetFrom())
	if _, relays := r.heard[from]; relays {
		r.heard[from] = now
	}
	if x := r.to[from]; x != nil && m.GetType() == raftpb.MsgAppResp {
		x.moved = now
	}
}

// resume is for a leader that wakes. Its relays agreed to quiesce, and the host has watched their nodes since, so
// their silence counts from now. The exception is a relay on the node whose failure woke the leader.
func (r *routes) resume(members map[id.Replica]id.Node, suspect id.Node, now time.Time) {
	for via := range r.heard {
		if members[via] != suspect {
			r.heard[via] = now
		}
	}
}

// onGap hears that a replica misses what comes before an append.
func (r *routes) onGap(from id.Replica, now time.Time, log *slog.Logger) {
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

// withEntries is a copy of an append with other entries.
func withEntries(m *raftpb.Message, entries []*raftpb.Entry) *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: new(m.GetTo()), From: new(m.GetFrom()), Term: new(m.GetTerm()),
		LogTerm: new(m.GetLogTerm()), Index: new(m.GetIndex()), Commit: new(m.GetCommit()), Entries: entries,
	}
}
