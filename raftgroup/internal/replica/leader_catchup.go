package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/logfetch"
)

// When a lagging follower answers, Raft reads that follower's whole window from the log, up to
// maxInflightBytes, before any of it can be offered to the network. A node that leads many groups would hold
// many windows at once. A smaller window would no longer fill a long link.
//
// So the window stays, and the reads are rationed. Between two Readys, Raft gets maxSendReadBytes from the log.
// Further reads return no entries, which Raft treats like the end of the log. After the step has sent what
// was read, continueCatchUp asks the network for queue capacity, and only then prompts Raft for the next append.
// A read of entries that are only on disk returns none either. continueCatchUp has them fetched, and prompts Raft afterwards.

// maxSendReadBytes is how much Raft may read for followers between two Readys, plus one append.
const maxSendReadBytes = 1 << 20

// sendReads rations the reads with which Raft fills appends. Owned by the step.
type sendReads struct {
	bytes     int32 // read since the last Ready
	closed    bool  // the message that Raft is stepping may read nothing
	withheld  bool  // a read was refused, and some follower may still wait for its entries
	compacted bool  // the message that Raft is stepping finds no log before the snapshot
}

// reset must precede each Ready.
func (r *sendReads) reset() { r.bytes, r.closed = 0, false }

func (r *sendReads) isSpent() bool { return r.closed || r.bytes >= maxSendReadBytes }

// entriesToSend returns the entries for one of Raft's appends, or none.
func (g *Replica) entriesToSend(lo, hi uint64) ([]*raftpb.Entry, error) {
	sends := &g.store.sends
	if sends.isSpent() {
		sends.withheld = true
		return nil, nil
	}
	entries, err := g.fetched.Read(logfetch.Request{First: lo, End: hi}, maxMessageBytes)
	if err == nil && len(entries) == 0 {
		sends.withheld = true
	}
	for _, e := range entries {
		sends.bytes += int32(len(e.GetData()) + entryOverhead)
	}
	return entries, raftError(err)
}

// isEmptiedProbe reports whether an append is a probe whose entries Raft did not get. It waits for continueCatchUp,
// because an empty probe does not pause Raft, which would repeat it with each proposal and act on each answer.
// Only a follower with a backlog gets it: a full probe would meet the full queue again.
func (g *Replica) isEmptiedProbe(m *raftpb.Message) bool {
	isEmptied := g.store.sends.withheld && len(m.GetEntries()) == 0 && m.GetIndex() < g.lastIndex
	if !isEmptied || g.leader.backlogs.Has(m.GetTo()) {
		return false
	}
	pr, known := g.rn.progressOf(m.GetTo())
	return known && pr.State == tracker.StateProbe
}

// stepRationed gives Raft a message from another replica. An answer from a follower reads nothing if the
// entries would probably find the queue full, and would have to be read again.
func (g *Replica) stepRationed(m *raftpb.Message) error {
	waits := g.leader.backlogs.Has(m.GetFrom())
	acknowledges := m.GetType() == raftpb.MsgAppResp && !m.GetReject()
	g.store.sends.closed = acknowledges && (waits || g.store.sends.withheld) || waits && m.GetType() == raftpb.MsgHeartbeatResp
	g.store.sends.compacted = g.isSnapshotShorter(m)
	err := g.rn.Step(m)
	g.store.sends.closed, g.store.sends.compacted = false, false
	return err
}

// isSnapshotShorter reports whether the member that has sent an answer should get the snapshot, although the log that
// stays for a fallback reaches back to it. A member gets the log while that is smaller than the snapshot, or short
// enough that a running subscriber is owed every change.
func (g *Replica) isSnapshotShorter(answer *raftpb.Message) bool {
	held, member := g.snaps.Held(), answer.GetFrom()
	if !g.snaps.IsNewestOptional() || !g.isLeader() || g.snaps.IsHeldMissing() {
		return false
	}
	sent := g.sentBefore(answer, held.Index)
	if sent >= held.Index {
		return false
	}
	listed := grouplog.InConf(g.store.offer.GetMetadata().GetConfState(), member)
	if !listed || g.leader.canRelayFrom(g, member, sent) {
		return false
	}
	if start, err := g.host.Log.TailStart(g.localID, held.Index, uint64(held.Size)); err != nil || sent >= start {
		return false
	}
	if g.host.Files.WriteTime(held.Size) > g.election() && !g.commitsWithout(member) {
		return false // writes would wait for SnapshotBandwidth, which does not limit the log
	}
	horizon, err := g.lagHorizon()
	return err == nil && sent < horizon || g.hasOnlyNewSubscribers(g.state.Members[id.Replica(member)])
}

// commitsWithout reports whether the other voters that are well and past the snapshot are a majority.
func (g *Replica) commitsWithout(member uint64) bool {
	matches := g.rn.matches()
	return majority.Among(g.state.Conf.GetVoters(), func(voter uint64) bool {
		r := id.Replica(voter)
		return voter != member && matches[r] >= g.snaps.Held().Index && !g.leader.rebalancer.IsUnwell(r)
	})
}

// sentBefore returns the index after which Raft would go on sending when it gets an answer. Anything from limit on
// may be returned as limit, which spares most messages a look at Raft's progress.
func (g *Replica) sentBefore(answer *raftpb.Message, limit uint64) uint64 {
	isAppend := answer.GetType() == raftpb.MsgAppResp
	switch {
	case isAppend && answer.GetReject():
		return answer.GetRejectHint()
	case isAppend && answer.GetIndex() < limit:
	case answer.GetType() == raftpb.MsgHeartbeatResp && votes(g.state.Conf, answer.GetFrom()):
	default:
		return limit
	}
	pr, _ := g.rn.progressOf(answer.GetFrom())
	if isAppend && pr.State != tracker.StateReplicate {
		return max(answer.GetIndex(), pr.Match)
	}
	return pr.Next - 1 // what is in flight cannot be saved any more
}

// hasOnlyNewSubscribers reports whether a node has restarted, and has opened no session before the held snapshot since.
func (g *Replica) hasOnlyNewSubscribers(node id.Node) bool {
	incarnation, restarted := g.host.Restarts.Recent(node, g.now)
	return restarted && !slices.ContainsFunc(g.state.Sessions.OfNode(node), func(s *grouplog.Session) bool {
		return s.Incarnation >= incarnation && s.ID <= g.snaps.Held().Index
	})
}

// canRelayFrom reports whether a learner's relay has the log after an index. One that was away too takes the snapshot.
func (d *leaderDuties) canRelayFrom(g *Replica, learner, index uint64) bool {
	via, found := d.findRelay(g, learner)
	if !found {
		return false
	}
	pr, _ := g.rn.progressOf(uint64(via))
	return pr.Match >= g.snaps.Held().Index && d.offered[uint64(via)] <= index
}

// continueCatchUp has Raft make one more append for each lagging follower whose window and queue have capacity, and
// whose next entries are in memory. The prompt is a heartbeat response without a context, which confirms no read. It also
// marks the follower as active, so only followers that already are get one. The others go on with their next real answer.
func (g *Replica) continueCatchUp() {
	sends := &g.store.sends
	if !sends.withheld {
		return
	}
	sends.withheld = false
	if !g.leadsNow() {
		return
	}
	type lagging struct {
		follower, next uint64
		isProbed       bool
	}
	var due []lagging
	g.rn.WithProgress(func(r uint64, _ raft.ProgressType, pr tracker.Progress) {
		isProbed, mayGoOn := pr.State == tracker.StateProbe, pr.RecentActive && !pr.IsPaused()
		awaitsEntries := pr.State == tracker.StateReplicate || isProbed && mayGoOn
		if r == uint64(g.self) || !awaitsEntries || pr.Next > g.lastIndex {
			return
		}
		sends.withheld = true
		if mayGoOn && !g.leader.backlogs.Has(r) {
			due = append(due, lagging{r, pr.Next, isProbed})
		}
	})
	for _, x := range due {
		node, known := g.nodeOf(id.Replica(x.follower))
		if !known || sends.isSpent() {
			continue
		}
		req := g.requestFor(x.follower, node, x.next, g.lastIndex)
		req.Probe = x.isProbed
		patient := !x.isProbed && req.Lane.Class != logfetch.Recent
		if !g.fetched.Prepare(req) || !g.askForCapacity(x.follower, node, maxMessageBytes, patient) {
			continue
		}
		prompt := &raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: new(x.follower), To: new(uint64(g.self)), Term: new(g.ledTerm)}
		if err := g.rn.Step(prompt); err != nil {
			g.log.Debug("catch-up waits for the follower's next answer", "follower", x.follower, "error", err)
		}
	}
}

// askForCapacity reports whether the queue to a follower's node takes an append. If not, it calls awaitCapacity.
func (g *Replica) askForCapacity(follower uint64, node id.Node, size int, patient bool) bool {
	hasRoom := g.host.Network.HasRoom(node, g.key, size, patient)
	if !hasRoom {
		g.awaitCapacity(follower, node, patient)
	}
	return hasRoom
}

// awaitCapacity has another group's acknowledgement wake a catch-up that has met a full queue. With no append of its
// own in flight, it would leave the link idle until its next tick.
func (g *Replica) awaitCapacity(follower uint64, node id.Node, patient bool) {
	if patient {
		g.fetched.AwaitCapacity(id.Replica(follower), g.lane(node, false))
	}
}

// requestFor names the entries that a follower lacks. They are recent if one append takes it to the end of the log.
func (g *Replica) requestFor(follower uint64, node id.Node, next, last uint64) logfetch.Request {
	start, err := g.host.Log.TailStart(g.localID, g.lastIndex, maxMessageBytes)
	return logfetch.Request{First: next, End: last + 1, For: id.Replica(follower), Lane: g.lane(node, err == nil && next > start)}
}

// nextReady reports whether Raft has a Ready. If it has none, lagging followers get their turn first.
func (g *Replica) nextReady() bool {
	if g.rn.HasReady() {
		return true
	}
	g.continueCatchUp()
	return g.store.sends.withheld && g.rn.HasReady()
}
