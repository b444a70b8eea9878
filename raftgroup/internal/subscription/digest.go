package subscription

import (
	"slices"

	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// takeDigest computes the machine's digest at a snapshot request, for the step to propose. Requests from
// before the session are being replayed, and are not compared.
func (m *machine) takeDigest(at *grouplog.State, session uint64) {
	if m.digester == nil || m.broken != nil || session == 0 || session > at.Index {
		return
	}
	var digest []byte
	if m.call("StateDigest", func() error { digest = m.sub.hideDigest(at, m.digester.StateDigest()); return nil }) != nil || digest == nil {
		return
	}
	votes := Port{m.sub}.Digests()
	votes = slices.Clone(votes[max(len(votes)+1-divergence.Rounds, 0):])
	m.digests.Store(new(append(votes, divergence.Vote{Session: session, Index: at.Index, Sum: divergence.SumOf(digest)})))
	m.sub.wakeSource()
}

// Digests returns the state machine's most recent digests, oldest first. The caller must not change them.
func (p Port) Digests() []divergence.Vote {
	if m := p.s.machine; m != nil {
		if votes := m.digests.Load(); votes != nil {
			return *votes
		}
	}
	return nil
}
