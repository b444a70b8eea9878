package subscription

import (
	"slices"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// takeDigest computes the machine's digest at a snapshot request, for the step to propose. Requests from
// before the session are being replayed, and are not compared.
func (m *machine) takeDigest(at *grouplog.State, session uint64) {
	digester, ok := m.cfg.Machine.(api.Digester)
	if !ok || m.broken != nil || session == 0 || session > at.Index {
		return
	}
	var digest []byte
	if m.call("StateDigest", func() error { digest = m.hideDigest(at, digester.StateDigest()); return nil }) != nil || digest == nil {
		return
	}
	if m.isIncomplete() {
		m.obstacles.abstainedAt.Store(at.Index)
		return
	}
	votes := m.recentDigests()
	votes = slices.Clone(votes[max(len(votes)+1-divergence.Rounds, 0):])
	m.digests.Store(new(append(votes, divergence.Vote{Session: session, Index: at.Index, Sum: divergence.SumOf(digest)})))
	m.wakeSource()
}

// Digests returns the state machine's most recent digests, oldest first. The caller must not change them.
func (p Port) Digests() []divergence.Vote {
	if m := p.s.machine; m != nil {
		return m.recentDigests()
	}
	return nil
}

func (m *machine) recentDigests() []divergence.Vote {
	if votes := m.digests.Load(); votes != nil {
		return *votes
	}
	return nil
}
