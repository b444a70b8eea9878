package grouplog

import (
	"fmt"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
)

// applyDigest counts a copy's vote.
func (s *State) applyDigest(data []byte, o *Outcome) error {
	var m grouppb.DigestVote
	if err := DecodeRecord(data, &m); err != nil {
		return err
	}
	v, err := divergence.DecodeVote(&m)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedEntry, err)
	}
	if s.Deleted || v.Index >= o.Index {
		return nil
	}
	if s.Digests == nil {
		s.Digests = &divergence.Tally{}
	}
	o.Session, o.OK = v.Session, s.Digests.Add(v, func(session uint64) bool { return s.Sessions.Live[session] != nil })
	return nil
}

// AwaitsDigests reports whether live sessions could still change the result of the round at index.
func (s *State) AwaitsDigests(index uint64) bool {
	outstanding := 0
	for session := range s.Sessions.Live {
		if s.Digests.Accepts(session, index) {
			outstanding++
		}
	}
	return !s.Digests.IsFinal(index, outstanding)
}
