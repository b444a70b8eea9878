package cadence

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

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

// find returns nil for a follower that is not remembered.
func (h *heartbeatFilter) find(follower uint64) *followerAck {
	if i := slices.IndexFunc(h.followers, func(f followerAck) bool { return f.replica == follower }); i >= 0 {
		return &h.followers[i]
	}
	return nil
}

// noteAck notes an acknowledgement that raft is about to get.
func (h *heartbeatFilter) noteAck(by, index uint64) {
	if f := h.find(by); f != nil {
		f.fresh, f.index = f.fresh || index > f.index, max(f.index, index)
	} else if len(h.followers) < maxFollowerAcks {
		h.followers = append(h.followers, followerAck{replica: by, index: index})
	}
}

// noteAppend notes an append that is sent.
func (h *heartbeatFilter) noteAppend(to uint64) {
	if f := h.find(to); f != nil {
		f.appended = true
	}
}

// isRedundant reports whether a heartbeat can be left out. Where it would announce a pause,
// an acknowledgement may be late by seconds, and does not show that the follower has heard of its leader lately.
func (h *heartbeatFilter) isRedundant(m *raftpb.Message) bool {
	f := h.find(m.GetTo())
	return len(m.GetContext()) == 0 && f != nil && f.fresh && (f.appended || m.GetIndex() == 0)
}

// tick ends a step with a tick, whose heartbeats are out.
func (h *heartbeatFilter) tick() {
	for i := range h.followers {
		h.followers[i].fresh, h.followers[i].appended = false, false
	}
}
