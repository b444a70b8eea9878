package raftgroup

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// Heartbeats and acknowledgements are left out where they say nothing new.

// heartbeatFilter knows which of a leader's heartbeats say nothing new: those to a follower
// that has acknowledged entries since the tick before. It has just heard of its
// leader, and the leader of it. With many groups that all have a little work,
// heartbeats and their answers would be every third message.
//
// What a heartbeat does besides is done by the next one at the latest, which goes
// out when nothing was acknowledged for a tick: what was lost is sent anew, a
// commit whose word was lost is told again. One that carries a read always goes to a voter.
//
// Owned by the step.
type heartbeatFilter struct {
	followers []followerAck
	ticking   bool // the current step has a tick
}

// followerAck is what a follower has acknowledged.
type followerAck struct {
	replica  uint64
	index    uint64 // newest that it has acknowledged
	fresh    bool   // since the last tick
	appended bool   // it was sent an append since then
}

// maxFollowerAcks bounds the followers that are remembered: those beyond get all heartbeats.
const maxFollowerAcks = 64

// noteAck notes an acknowledgement that raft is about to get.
func (h *heartbeatFilter) noteAck(by, index uint64) {
	for i := range h.followers {
		if f := &h.followers[i]; f.replica == by {
			f.fresh = f.fresh || index > f.index
			f.index = max(f.index, index)
			return
		}
	}
	if len(h.followers) < maxFollowerAcks {
		h.followers = append(h.followers, followerAck{replica: by, index: index})
	}
}

// noteAppend notes an append that is sent.
func (h *heartbeatFilter) noteAppend(to uint64) {
	for i := range h.followers {
		if f := &h.followers[i]; f.replica == to {
			f.appended = true
		}
	}
}

// isRedundant reports whether a heartbeat can be left out. Where it would announce a pause (group_slowclock.go),
// an acknowledgement may be late by seconds, and does not show that the follower has heard of its leader lately.
func (h *heartbeatFilter) isRedundant(m *raftpb.Message) bool {
	if len(m.GetContext()) > 0 {
		return false
	}
	for i := range h.followers {
		if f := &h.followers[i]; f.replica == m.GetTo() {
			return f.fresh && (f.appended || m.GetIndex() == 0)
		}
	}
	return false
}

// tick ends a step with a tick, whose heartbeats are out.
func (h *heartbeatFilter) tick() {
	for i := range h.followers {
		h.followers[i].fresh, h.followers[i].appended = false, false
	}
}

// lastAck is what this replica acknowledged last.
type lastAck struct {
	to, term, index uint64
	at              time.Time
}

// repeated reports whether an acknowledgement says what one sent within an
// interval has said, that of the leader's heartbeats. Raft acknowledges each append, also an empty one that only
// tells of a commit; for every proposal that would be a message from each
// follower that teaches the leader nothing. If the first one was lost, or the
// leader probes, it asks again after the next heartbeat, and is answered.
func (l *lastAck) repeated(m *raftpb.Message, now time.Time, interval time.Duration) bool {
	if m.GetType() != raftpb.MsgAppResp {
		return false
	}
	if m.GetReject() {
		l.at = time.Time{} // the leader will ask how far this replica is
		return false
	}
	ack := lastAck{to: m.GetTo(), term: m.GetTerm(), index: m.GetIndex(), at: now}
	if ack.to == l.to && ack.term == l.term && ack.index == l.index && now.Sub(l.at) < interval {
		return true
	}
	*l = ack
	return false
}
