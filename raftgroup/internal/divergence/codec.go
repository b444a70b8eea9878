package divergence

import (
	"fmt"
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

// Encode returns the vote's log record.
func (v Vote) Encode() *grouppb.DigestVote {
	return &grouppb.DigestVote{Session: v.Session, Index: v.Index, Sum: v.Sum[:], Discounted: v.Discounted, Commits: v.Commits}
}

// DecodeVote reverses Vote.Encode.
func DecodeVote(m *grouppb.DigestVote) (Vote, error) {
	if len(m.Sum) != len(Sum{}) {
		return Vote{}, fmt.Errorf("digest of %d bytes", len(m.Sum))
	}
	return Vote{Session: m.Session, Index: m.Index, Sum: Sum(m.Sum), Discounted: m.Discounted, Commits: m.Commits}, nil
}

// Encode returns the same message for equal tallies, and nil for a nil one.
func (t *Tally) Encode() *grouppb.DigestTally {
	if t == nil {
		return nil
	}
	m := &grouppb.DigestTally{}
	for _, r := range t.rounds {
		votes := maps.Collect(r.all)
		for _, session := range slices.Sorted(maps.Keys(votes)) {
			m.Votes = append(m.Votes, votes[session].Encode())
		}
	}
	for _, session := range slices.Sorted(maps.Keys(t.suspects)) {
		s := t.suspects[session]
		m.Suspects = append(m.Suspects, &grouppb.DigestSuspect{Session: session, Index: s.Index, Outvoted: s.Outvoted})
	}
	return m
}

// DecodeTally reverses Tally.Encode.
func DecodeTally(m *grouppb.DigestTally) (*Tally, error) {
	if m == nil {
		return nil, nil
	}
	t := &Tally{suspects: make(map[uint64]Suspect, len(m.Suspects))}
	for _, encoded := range m.Votes {
		v, err := DecodeVote(encoded)
		if err != nil {
			return nil, err
		}
		if !t.Accepts(v.Session, v.Index) {
			return nil, fmt.Errorf("invalid digest of session %d at %d", v.Session, v.Index)
		}
		t.insert(v)
	}
	for _, s := range m.Suspects {
		t.suspects[s.Session] = Suspect{Index: s.Index, Outvoted: s.Outvoted}
	}
	return t, nil
}
