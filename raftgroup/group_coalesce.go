package raftgroup

import (
	"math"
	"slices"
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
// commit whose word was lost is told again. One that carries a read always goes to a voter, and
// one that announces another pause (group_slowclock.go) to anybody.
//
// Owned by the step.
type heartbeatFilter struct {
	followers []followerAck
	sentTo    []uint64 // since the last step that had ticks began them; ordered
}

// followerAck is what a follower has acknowledged.
type followerAck struct {
	replica uint64
	index   uint64 // newest that it has acknowledged
	fresh   bool   // since the last tick
	pause   uint8  // that it was told of last, or untold
}

// untold is the pause of a follower that may not know it.
const untold = math.MaxUint8

// maxFollowerAcks bounds the followers that are remembered: those beyond get all heartbeats.
const maxFollowerAcks = 64

// follower finds one that is remembered, or returns nil.
func (h *heartbeatFilter) follower(replica uint64) *followerAck {
	for i := range h.followers {
		if f := &h.followers[i]; f.replica == replica {
			return f
		}
	}
	return nil
}

// noteAck notes an acknowledgement that raft is about to get.
func (h *heartbeatFilter) noteAck(by, index uint64) {
	if f := h.follower(by); f != nil {
		f.fresh = f.fresh || index > f.index
		f.index = max(f.index, index)
	} else if len(h.followers) < maxFollowerAcks {
		h.followers = append(h.followers, followerAck{replica: by, index: index, pause: untold})
	}
}

// notePause notes what a follower knows of its leader's pause.
func (h *heartbeatFilter) notePause(replica uint64, pause uint8) {
	if f := h.follower(replica); f != nil {
		f.pause = pause
	}
}

// isRedundant reports whether a heartbeat can be left out.
func (h *heartbeatFilter) isRedundant(m *raftpb.Message) bool {
	f := h.follower(m.GetTo())
	return f != nil && f.fresh && uint64(f.pause) == m.GetIndex() && len(m.GetContext()) == 0
}

// isRepeated reports whether a follower has had a heartbeat from the ticks of this step, and notes that
// it has now. A step often has two ticks (see Group.tick), whose heartbeats would share a frame.
func (h *heartbeatFilter) isRepeated(m *raftpb.Message) bool {
	if len(m.GetContext()) > 0 {
		return false
	}
	i, sent := slices.BinarySearch(h.sentTo, m.GetTo())
	if !sent {
		h.sentTo = slices.Insert(h.sentTo, i, m.GetTo())
	}
	return sent
}

// beginTicks is called before the heartbeats of a step's ticks go out.
func (h *heartbeatFilter) beginTicks() { h.sentTo = h.sentTo[:0] }

// tick ends a step with a tick, whose heartbeats are out.
func (h *heartbeatFilter) tick() {
	for i := range h.followers {
		h.followers[i].fresh = false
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
	if m.GetType() != raftpb.MsgAppResp || m.GetReject() {
		return false
	}
	ack := lastAck{to: m.GetTo(), term: m.GetTerm(), index: m.GetIndex(), at: now}
	if ack.to == l.to && ack.term == l.term && ack.index == l.index && now.Sub(l.at) < interval {
		return true
	}
	*l = ack
	return false
}
