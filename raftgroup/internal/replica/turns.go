package replica

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// While more groups have work than the workers can step, a node finishes the commits in flight before it
// starts new ones. Acknowledgements and heartbeats then do not wait behind proposals, and proposals collect
// into larger batches. So a group whose subscriptions have proposed waits for its turn, and its other
// steps leave their inboxes alone until then.

// Wake schedules a step that takes the subscriptions' inboxes.
func (s source) Wake() {
	if !s.g.deferIfCrowded() {
		s.g.schedule()
	}
}

// WakeNow has the next step take the inboxes, so that it never sends an abandoned proposal again.
func (s source) WakeNow() {
	s.g.mailbox.grantTurn()
	s.g.schedule()
}

// deferIfCrowded reports whether the group must wait for its turn, and then has it wait. The catalog never does.
func (g *Replica) deferIfCrowded() bool {
	if !g.host.ready.IsCrowded() || g.first.Load() {
		return false
	}
	if g.mailbox.awaitTurn() {
		g.host.ready.Defer(g)
	}
	return true
}

// awaitTurn begins the wait, and reports whether the group was not waiting yet.
func (m *mailbox) awaitTurn() (joins bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	joins, m.deferred = !m.deferred, true
	return joins
}

// grantTurn makes the next step a turn. The group keeps its place in line.
func (m *mailbox) grantTurn() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hasTurn = true
}

// beginTurn ends the wait, and reports whether the caller must step the group. Otherwise it is closed, or another step follows.
func (m *mailbox) beginTurn() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.deferred, m.hasTurn, m.due = false, true, true
	return m.claimLocked()
}

// heldNotices are the empty appends that only announce a commit, at most one for each follower. A crowded
// leader holds them until the group's turn. If that brings another batch, its append announces the commit,
// which saves each follower a message and a step. To Raft, a held message is delayed or lost. Owned by the step.
type heldNotices []*raftpb.Message

// hold reports whether an append is held. committed are the entries that Raft has committed along with it.
func (h *heldNotices) hold(g *Replica, m *raftpb.Message, committed []*raftpb.Entry) bool {
	*h = slices.DeleteFunc(*h, func(older *raftpb.Message) bool { return older.GetTo() == m.GetTo() })
	if len(m.GetEntries()) > 0 || !g.host.ready.IsCrowded() || !areBatches(committed) || !g.deferIfCrowded() {
		return false
	}
	*h, g.awaitsTurn = append(*h, m), true
	return true
}

// flush sends what is held.
func (h *heldNotices) flush(g *Replica) {
	for _, m := range *h {
		g.send(m)
	}
	*h = slices.Delete(*h, 0, len(*h))
}

// areBatches reports whether there are entries, and all hold users' changes.
func areBatches(entries []*raftpb.Entry) bool {
	return len(entries) > 0 && !slices.ContainsFunc(entries, func(e *raftpb.Entry) bool {
		kind, _, err := grouplog.EntryKind(e.GetData())
		return e.GetType() != raftpb.EntryNormal || err != nil || kind != grouplog.KindBatch
	})
}
