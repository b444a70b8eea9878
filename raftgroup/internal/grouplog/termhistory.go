package grouplog

import (
	"fmt"
	"hash/crc32"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

const (
	// MaxTerms is how many terms a TermHistory remembers. Only terms with entries count.
	MaxTerms = 64
	// markBytes is how much of an entry its mark covers: enough for the leader's clock.
	markBytes = 256
)

// TermHistory records the term of every entry of a log, also after compaction, so that two
// replicas can find out whether their logs are of one history. Its spans are contiguous, oldest
// first. The zero value knows nothing and conflicts with nothing.
//
// Raft identifies an entry by index and term. A disk that went back in time breaks that: its
// replica can elect a second leader for a term. So each term also has a mark, the checksum of its
// first entry with data, which holds that leader's clock in nanoseconds.
type TermHistory []TermSpan

// TermSpan says that the entries First to Last have Term. The oldest span may lack the
// beginning of its term.
type TermSpan struct {
	Term, First, Last uint64
	MarkIndex         uint64 // of the term's first entry with data; 0: there is none, or it is unknown
	Mark              uint32 // of that entry; never 0 if it is known
	Unmarked          bool   // the term is known to have no such entry up to Last
}

// HistoryAt is the history of a log of which only one entry is known; index 0 is the empty log.
func HistoryAt(index, term uint64) TermHistory {
	return TermHistory{{Term: term, First: index, Last: index}}
}

// Newest returns the last span, or zero.
func (h TermHistory) Newest() TermSpan {
	if len(h) == 0 {
		return TermSpan{}
	}
	return h[len(h)-1]
}

// At returns the span that holds an entry.
func (h TermHistory) At(index uint64) (TermSpan, bool) {
	for i := len(h) - 1; i >= 0; i-- {
		if h[i].First <= index {
			return h[i], index <= h[i].Last
		}
	}
	return TermSpan{}, false
}

// UpTo returns a copy without the entries after index.
func (h TermHistory) UpTo(index uint64) TermHistory {
	out := slices.DeleteFunc(slices.Clone(h), func(s TermSpan) bool { return s.First > index })
	if n := len(out); n > 0 {
		s := &out[n-1]
		if s.Last = min(s.Last, index); s.MarkIndex > index {
			s.MarkIndex, s.Mark, s.Unmarked = 0, 0, true
		}
	}
	return out
}

// Append records contiguous entries, which replace those from their first index on.
func (h *TermHistory) Append(entries []*raftpb.Entry) {
	if len(entries) == 0 {
		return
	}
	first, last := entries[0], entries[len(entries)-1]
	if first.GetIndex() <= h.Newest().Last {
		*h = h.UpTo(first.GetIndex() - 1)
	}
	if s := h.Newest(); s.Term == last.GetTerm() && !s.Unmarked && s.Last+1 == first.GetIndex() {
		(*h)[len(*h)-1].Last = last.GetIndex()
		return
	}
	for _, e := range entries {
		s := h.extend(e.GetTerm(), e.GetIndex(), e.GetIndex())
		if data := e.GetData(); s.Unmarked && len(data) > 0 {
			s.MarkIndex, s.Mark, s.Unmarked = e.GetIndex(), max(crc32.ChecksumIEEE(data[:min(len(data), markBytes)]), 1), false
		}
	}
}

// AppendUnread records that the entries after the newest one, up to last, have a term.
// Unless that term has its mark already, it will have none.
func (h *TermHistory) AppendUnread(term, last uint64) {
	h.extend(term, h.Newest().Last+1, last).Unmarked = false
}

// extend adds entries of one term, and returns their span.
func (h *TermHistory) extend(term, first, last uint64) *TermSpan {
	switch s := h.Newest(); {
	case len(*h) == 0 || s.Last+1 != first:
		*h = TermHistory{{Term: term, First: first}}
	case s.Term != term:
		*h = append(slices.Delete(*h, 0, max(len(*h)+1-MaxTerms, 0)), TermSpan{Term: term, First: first, Unmarked: true})
	}
	s := &(*h)[len(*h)-1]
	s.Last = last
	return s
}

// Inherit takes over what another log of the same history knows of earlier entries: a replica
// that began with a snapshot has not seen them.
func (h *TermHistory) Inherit(other TermHistory) {
	if len(*h) == 0 {
		return
	}
	oldest := (*h)[0]
	joint, ok := other.At(oldest.First)
	if !ok || joint.Term != oldest.Term || other[0].First == oldest.First {
		return
	}
	all := other.UpTo(min(joint.Last, oldest.Last))
	s := &all[len(all)-1]
	if s.Mark == 0 {
		s.MarkIndex, s.Mark, s.Unmarked = oldest.MarkIndex, oldest.Mark, oldest.Unmarked || s.Unmarked && s.Last == oldest.Last
	}
	s.Last = oldest.Last
	all = append(all, (*h)[1:]...)
	*h = slices.Clone(all[max(len(all)-MaxTerms, 0):])
}

// Conflict returns an index at or before which two logs differ, although Raft guarantees that they
// do not; 0 if there is none. The entries of h up to final, and those of other up to otherFinal, must
// belong to one log: both are committed, or one is and the other is the log of a leader that has
// all of that. Later entries count only where both logs have entries of the same term.
func (h TermHistory) Conflict(final uint64, other TermHistory, otherFinal uint64) (index uint64) {
	found := func(at uint64) {
		if index == 0 || at < index {
			index = at
		}
	}
	// Terms never decrease along a log. And logs that share a term agree on where it begins.
	inverted := func(later TermSpan, laterFinal uint64, in TermHistory, earlier TermSpan, earlierFinal uint64) {
		if later.First > earlier.Last {
			return
		}
		if later.First <= min(laterFinal, earlierFinal) && earlier.First <= earlierFinal ||
			slices.ContainsFunc(in, func(s TermSpan) bool { return s.Term == later.Term }) {
			found(max(later.First, earlier.First))
		}
	}
	for _, a := range h {
		for _, b := range other {
			switch {
			case a.Term > b.Term:
				inverted(a, final, other, b, otherFinal)
			case a.Term < b.Term:
				inverted(b, otherFinal, h, a, final)
			case a.Mark != 0 && b.Mark != 0 && a.Mark != b.Mark:
				found(max(a.MarkIndex, b.MarkIndex, a.First, b.First))
			}
		}
	}
	return index
}

// SharedPrefix returns the highest index up to which two logs are proven to be the same, or 0. The logs may belong to
// two incarnations, which use the same terms for different entries. But a term with the same mark in both had
// one leader, so Raft's log matching applies to its entries and to all before them.
func (h TermHistory) SharedPrefix(other TermHistory) (index uint64) {
	for _, a := range h {
		for _, b := range other {
			sameLeader := a.Term == b.Term && a.Mark != 0 && a.Mark == b.Mark
			if sameLeader && a.MarkIndex == b.MarkIndex {
				index = max(index, min(a.Last, b.Last))
			}
		}
	}
	return index
}

// Encode returns the history as a message, with the log's commit index.
func (h TermHistory) Encode(commit uint64) *grouppb.TermHistory {
	m := &grouppb.TermHistory{Commit: commit, Spans: make([]*grouppb.TermHistory_Span, len(h))}
	for i, s := range h {
		m.Spans[i] = &grouppb.TermHistory_Span{Term: s.Term, First: s.First, Last: s.Last, MarkIndex: s.MarkIndex, Mark: s.Mark, Unmarked: s.Unmarked}
	}
	return m
}

// DecodeTermHistory reads what Encode has written; nil gives the zero history.
func DecodeTermHistory(m *grouppb.TermHistory) (TermHistory, error) {
	if n := len(m.GetSpans()); n > MaxTerms {
		return nil, fmt.Errorf("%w: history of %d terms, the limit is %d", ErrMalformedEntry, n, MaxTerms)
	}
	var h TermHistory
	for _, s := range m.GetSpans() {
		if before := h.Newest(); s.First > s.Last || len(h) > 0 && (s.First != before.Last+1 || s.First == 0 || s.Term <= before.Term) {
			return nil, fmt.Errorf("%w: history with term %d from entry %d to %d out of order", ErrMalformedEntry, s.Term, s.First, s.Last)
		}
		h = append(h, TermSpan{Term: s.Term, First: s.First, Last: s.Last, MarkIndex: s.MarkIndex, Mark: s.Mark, Unmarked: s.Unmarked})
	}
	return h, nil
}
