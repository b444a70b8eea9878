package grouplog

import (
	"fmt"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
)

// applyDigest counts a copy's vote.
func (s *State) applyDigest(m *grouppb.DigestVote, o *Outcome) error {
	v, err := divergence.DecodeVote(m)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedEntry, err)
	}
	if s.Deleted || v.Index >= o.Index {
		return nil
	}
	if s.Digests == nil {
		s.Digests = &divergence.Tally{}
	}
	o.Session, o.Vote, o.OK = v.Session, &v, s.Digests.Add(v, s.IsLive)
	return nil
}

// IsLive reports whether a session has opened and not ended.
func (s *State) IsLive(session uint64) bool { return s.Sessions.get(session) != nil }

// IsSnapshotDisputed reports whether late digests contradict the adopted snapshot, while their round is open.
// Whatever is reported to users asks Dispute.Holds instead.
func (s *State) IsSnapshotDisputed() bool {
	return s.Digests.Rejects(s.Announced.Ref.Maker, s.Announced.Ref.Index)
}

// Dispute remembers that the adopted snapshot is disputed. The applied state forgets that when the snapshot's round of
// digests closes, and each request or invitation opens another round. The zero value has seen no dispute.
//
// The votes follow the snapshot in the log, so whoever applies the log from that snapshot on finds the dispute again.
type Dispute struct {
	index uint64 // of the disputed snapshot
}

// Follow must be called after each applied digest.
func (d *Dispute) Follow(s *State) {
	switch ref := s.Announced.Ref; {
	case s.IsSnapshotDisputed():
		d.index = ref.Index
	case d.index != 0 && s.Digests.HasVoted(ref.Maker, ref.Index): // further votes have confirmed it
		d.index = 0
	}
}

// Holds is State.IsSnapshotDisputed, also after the round has closed.
func (d *Dispute) Holds(s *State) bool {
	return s.IsSnapshotDisputed() || d.index != 0 && d.index == s.Announced.Ref.Index
}

// NeedsWitness reports whether a session's copy is tied, and trusted only if another copy confirms it. A copy
// rebuilt from a disputed snapshot proves nothing, so in that case the last tied copy that remains is trusted.
func (s *State) NeedsWitness(session uint64) bool {
	if !s.Digests.IsTied(session) {
		return false
	}
	for rival := range s.Digests.Suspects() {
		if rival != session && s.IsLive(rival) && s.Digests.IsTied(rival) {
			return true
		}
	}
	return !s.IsSnapshotDisputed()
}

// AwaitsDigests reports whether live sessions could still change the result of the round at index.
func (s *State) AwaitsDigests(index uint64) bool {
	outstanding := 0
	for session := range s.Sessions.all {
		if s.Digests.Accepts(session.ID, index) {
			outstanding++
		}
	}
	return !s.Digests.IsFinal(index, outstanding)
}
