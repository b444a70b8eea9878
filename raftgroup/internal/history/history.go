// Package history detects replicas whose logs contradict each other, as after a restored disk.
//
// Each replica keeps the term history of its log (grouplog.TermHistory) and shows it to the others,
// in fields of raft's messages that raft and older binaries ignore:
//
//   - Vote requests, snapshot offers and a leader's first appends to a follower carry all of it in
//     Context. Every append that could match a foreign log does, so no message has to arrive first.
//   - Heartbeat responses and ReadIndex requests carry the sender's newest committed entry.
//
// Appends in the steady state and their acknowledgements carry nothing. conflict.go has the checks.
package history

import (
	"sort"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
	"github.com/copycat-replication/copycat/wal"
)

// Log is what the checks need to know of a replica's log, as of the last Ready.
type Log struct {
	History            *grouplog.TermHistory
	Term, Commit, Last uint64
	Leads              bool   // in Term
	LedTerm            uint64 // the newest term in which the replica has led
}

// leadsIn reports whether the log is that of a term's leader.
func (l Log) leadsIn(term uint64) bool { return l.Leads && l.Term == term }

// TermReader is the part of api.LogStore that a history is rebuilt from.
type TermReader interface {
	Term(group, index uint64) (uint64, error)
	EntriesOnce(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error)
}

// Load rebuilds the history at a start. The replica record covers what was compacted, unless
// an older binary wrote it last. The log covers the rest, at the cost of one small read for each term.
func Load(log TermReader, group uint64, recorded *grouppb.TermHistory, st wal.GroupState) grouplog.TermHistory {
	termAt := func(index uint64) uint64 {
		term, _ := log.Term(group, index) // 0 outside the log
		return term
	}
	h, err := grouplog.DecodeTermHistory(recorded)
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
			entries, err := log.EntriesOnce(group, s.Last+1, min(s.Last+2, last)+1, raftcodec.MaxAppendBytes)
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

// Extend has a history follow the log. It runs before the messages of the same Ready are sent. If that
// installs a snapshot, it returns the history for the replica record.
func (hg *Guard) Extend(h *grouplog.TermHistory, rd *raft.Ready) (record *grouppb.TermHistory) {
	if md := rd.Snapshot.GetMetadata(); md.GetIndex() != 0 {
		*h = grouplog.HistoryAt(md.GetIndex(), md.GetTerm())
		h.Inherit(hg.offeredHistory)
		hg.offeredHistory = nil
		record = Record(*h, md.GetIndex())
	}
	h.Append(rd.Entries)
	return record
}

// Record returns the history up to a committed entry for the replica record, which the next
// snapshot writes together with the compaction.
func Record(h grouplog.TermHistory, index uint64) *grouppb.TermHistory {
	return h.UpTo(index).Encode(index)
}

// Show adds to an outgoing message what its receiver checks. changeIndex is that of a leader's last membership change.
func (l Log) Show(m *raftpb.Message, changeIndex uint64) {
	switch m.GetType() {
	case raftpb.MsgHeartbeatResp:
		if p := l.Committed(); p.Index != 0 && l.Term <= m.GetTerm() {
			m.Commit, m.LogTerm, m.Vote = &p.Index, &p.term, &p.mark
		}
		return
	case raftpb.MsgApp:
		// A follower that has not acknowledged this term's mark is probed before the mark, and a new
		// member before the change that added it.
		if s := l.History.Newest(); !s.Unmarked && m.GetIndex() >= max(s.MarkIndex, changeIndex) {
			return
		}
	case raftpb.MsgPreVote, raftpb.MsgVote, raftpb.MsgSnap:
	default:
		return
	}
	if len(m.GetContext()) > 0 {
		return // a leadership transfer, whose target has the leader's log
	}
	m.Context = grouplog.Marshal(l.History.Encode(l.Commit))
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

// Position names a committed entry. Zero values are unknown.
type Position struct{ Index, term, mark uint64 }

// Committed returns the newest committed entry.
func (l Log) Committed() Position {
	s, known := l.History.At(l.Commit)
	if !known {
		return Position{}
	}
	return Position{Index: l.Commit, term: s.Term, mark: uint64(s.Mark)}
}

// Encode returns the position for a ReadIndex request.
func (p Position) Encode() *grouppb.TermHistory {
	return grouplog.TermHistory{{Term: p.term, First: p.Index, Last: p.Index, Mark: uint32(p.mark)}}.Encode(p.Index)
}

// DecodePosition reverses Encode. A malformed position is unknown.
func DecodePosition(m *grouppb.TermHistory) Position {
	h, _ := grouplog.DecodeTermHistory(m) // nil if malformed
	s := h.Newest()
	return Position{Index: s.Last, term: s.Term, mark: uint64(s.Mark)}
}

// Lacks reports whether the log is known not to contain an entry.
func (l Log) Lacks(p Position) bool {
	if p.Index > l.Last {
		return true
	}
	s, known := l.History.At(p.Index)
	return known && (s.Term != p.term || s.Mark != 0 && p.mark != 0 && uint64(s.Mark) != p.mark)
}
