package replica

import (
	"sort"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/wal"
)

// Each replica keeps the term history of its log (grouplog.TermHistory) and shows it to the others,
// in fields of raft's messages that raft and older binaries ignore:
//
//   - Vote requests, snapshot offers and a leader's first appends to a follower carry all of it in
//     Context. Every append that could match a foreign log does, so no message has to arrive first.
//   - Heartbeat responses and ReadIndex requests carry the sender's newest committed entry.
//
// Appends in the steady state and their acknowledgements carry nothing. conflict.go has the checks.

// loadHistory rebuilds the history at a start. The replica record covers what was compacted, unless
// an older binary wrote it last. The log covers the rest, at the cost of one small read for each term.
func (store *groupStorage) loadHistory(g *Replica, st wal.GroupState) grouplog.TermHistory {
	log := g.host.Log
	termAt := func(index uint64) uint64 {
		term, _ := log.Term(g.localID, index) // 0 outside the log
		return term
	}
	h, err := grouplog.DecodeTermHistory(g.record.History)
	if s := h.Newest(); err != nil || s.Term == 0 || termAt(s.Last) != s.Term {
		h = grouplog.HistoryAt(st.Compacted.Index, st.Compacted.Term)
	}
	for h.Newest().Last < st.LastIndex {
		first := h.Newest().Last + 1
		term := termAt(first)
		if term == 0 {
			return nil
		}
		last := first + uint64(sort.Search(int(st.LastIndex-first), func(i int) bool { return termAt(first+1+uint64(i)) != term }))
		for s := h.Newest(); s.Last < last && (s.Term != term || s.Unmarked); s = h.Newest() {
			entries, err := log.EntriesOnce(g.localID, s.Last+1, min(s.Last+2, last)+1, maxMessageBytes)
			if err != nil || len(entries) == 0 {
				break // applying the entry reports and repairs the damage
			}
			h.Append(entries)
		}
		if h.Newest().Last < last {
			h.AppendUnread(term, last)
		}
	}
	return h
}

// extendHistory follows the log. It runs before the messages of the same Ready are sent.
func (hg *historyGuard) extendHistory(g *Replica, rd *raft.Ready) {
	if md := rd.Snapshot.GetMetadata(); md.GetIndex() != 0 {
		g.store.history = grouplog.HistoryAt(md.GetIndex(), md.GetTerm())
		g.store.history.Inherit(hg.offeredHistory)
		hg.offeredHistory = nil
		g.store.recordHistory(g, md.GetIndex())
	}
	g.store.history.Append(rd.Entries)
}

// recordHistory puts the history up to a committed entry into the replica record, which the next
// snapshot writes together with the compaction.
func (store *groupStorage) recordHistory(g *Replica, index uint64) {
	g.record.History = store.history.UpTo(index).Encode(index)
}

// showHistory adds to an outgoing message what its receiver checks.
func (hg *historyGuard) showHistory(g *Replica, m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgHeartbeatResp:
		if p := g.store.committedPosition(g); p.index != 0 && g.hardState.GetTerm() <= m.GetTerm() {
			m.Commit, m.LogTerm, m.Vote = &p.index, &p.term, &p.mark
		}
		return
	case raftpb.MsgApp:
		// A follower that has not acknowledged this term's mark is probed before the mark, and a new
		// member before the change that added it.
		if s := g.store.history.Newest(); !s.Unmarked && m.GetIndex() >= max(s.MarkIndex, g.leader.changeIndex) {
			return
		}
	case raftpb.MsgPreVote, raftpb.MsgVote, raftpb.MsgSnap:
	default:
		return
	}
	if len(m.GetContext()) > 0 {
		return // a leadership transfer, whose target has the leader's log
	}
	m.Context = grouplog.Marshal(g.store.history.Encode(g.hardState.GetCommit()))
}

// shownHistory returns the history that a message carries and the sender's commit index, or nil.
func shownHistory(m *raftpb.Message) (_ grouplog.TermHistory, commit uint64) {
	var shown grouppb.TermHistory
	if len(m.GetContext()) == 0 || shown.Unmarshal(m.GetContext()) != nil {
		return nil, 0
	}
	h, _ := grouplog.DecodeTermHistory(&shown) // nil if malformed
	return h, shown.Commit
}

// logPosition names a committed entry. Zero values are unknown.
type logPosition struct{ index, term, mark uint64 }

// committedPosition is this replica's newest committed entry.
func (store *groupStorage) committedPosition(g *Replica) logPosition {
	commit := g.hardState.GetCommit()
	s, known := store.history.At(commit)
	if !known {
		return logPosition{}
	}
	return logPosition{index: commit, term: s.Term, mark: uint64(s.Mark)}
}

func (p logPosition) encode() *grouppb.TermHistory {
	return grouplog.TermHistory{{Term: p.term, First: p.index, Last: p.index, Mark: uint32(p.mark)}}.Encode(p.index)
}

func decodePosition(m *grouppb.TermHistory) logPosition {
	h, _ := grouplog.DecodeTermHistory(m) // nil if malformed
	s := h.Newest()
	return logPosition{index: s.Last, term: s.Term, mark: uint64(s.Mark)}
}

// lacksEntry reports whether this replica's log is known not to contain an entry.
func (store *groupStorage) lacksEntry(g *Replica, p logPosition) bool {
	if p.index > g.lastIndex {
		return true
	}
	s, known := store.history.At(p.index)
	return known && (s.Term != p.term || s.Mark != 0 && p.mark != 0 && uint64(s.Mark) != p.mark)
}
