package replica

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// maxNoticeHold bounds how long a notice waits for callers, as when Apply is slow.
const maxNoticeHold = 500 * time.Microsecond

// heldNotices are the empty appends that only announce a commit, at most one for each follower. If another batch
// follows, its append announces the commit, which saves each follower a message and a step. So a leader holds
// them until the callers that the commit releases have returned, and a crowded leader until the group's turn.
// To Raft, a held message is delayed or lost. Owned by the step.
type heldNotices struct {
	messages []*raftpb.Message
	deadline time.Time // of the wait for callers
}

// hold reports whether an append is held. committed are the entries that Raft has committed along with it.
func (h *heldNotices) hold(g *Replica, m *raftpb.Message, committed []*raftpb.Entry) bool {
	isFirst := len(h.messages) == 0
	h.messages = slices.DeleteFunc(h.messages, func(older *raftpb.Message) bool { return older.GetTo() == m.GetTo() })
	if len(m.GetEntries()) > 0 || !areBatches(committed) {
		return false
	}
	switch {
	case g.deferIfCrowded():
		h.deadline, g.awaitsTurn = g.now, true
	case isFirst:
		h.deadline = g.now.Add(maxNoticeHold)
	}
	h.messages = append(h.messages, m)
	return true
}

// endStep sends what is held, unless it waits for a step that is sure to come.
func (h *heldNotices) endStep(g *Replica) {
	if len(h.messages) > 0 && !g.awaitsTurn && !h.awaitCallers(g) {
		h.flush(g)
	}
}

// awaitCallers reports whether callers are about to return. Their subscription then wakes the replica by the deadline.
func (h *heldNotices) awaitCallers(g *Replica) bool {
	left := min(h.deadline.Sub(g.now), maxNoticeHold)
	if left <= 0 || !g.isLeader() {
		return false
	}
	return slices.ContainsFunc(g.sessions.subs, func(sub *Session) bool { return sub.port.WakeAfterCallers(left) })
}

// flush sends what is held.
func (h *heldNotices) flush(g *Replica) {
	for _, m := range h.messages {
		g.send(m)
	}
	h.messages = slices.Delete(h.messages, 0, len(h.messages))
}

// areBatches reports whether there are entries, and all hold users' changes.
func areBatches(entries []*raftpb.Entry) bool {
	return len(entries) > 0 && !slices.ContainsFunc(entries, func(e *raftpb.Entry) bool {
		kind, _, err := grouplog.EntryKind(e.GetData())
		return e.GetType() != raftpb.EntryNormal || err != nil || kind != grouplog.KindBatch
	})
}
