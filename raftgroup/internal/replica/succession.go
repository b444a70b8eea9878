package replica

import (
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lease"
)

// A restored, recovered or re-created group replaces a history whose numbers and leases live on elsewhere.
// Its genesis says so. The running group begins an epoch when a subscriber needs one.

// maxClockOffset is by how much the clock that dated a deletion or a recovery may be behind log time.
const maxClockOffset = time.Minute

// succession is a replica's state for a genesis with a Succession. It is nil otherwise.
type succession struct {
	since        time.Time     // when this replica started, which is after the replaced history ended
	ttl          time.Duration // the longest that is known of that history
	importWait   *importWait   // nil unless the group is an import that may still have to wait for its voters
	level2Record               // the epoch
}

func newSuccession(replaced *api.Succession, now time.Time) *succession {
	if replaced == nil {
		return nil
	}
	s := &succession{since: now}
	if replaced.Leases != nil {
		s.ttl = replaced.Leases.TTL
	}
	if replaced.Imported {
		s.importWait = new(importWait)
	}
	return s
}

// beginEpoch proposes the group's epoch if it is due, and reports whether it is.
func (s *succession) beginEpoch(g *Replica) (pending bool) {
	if s == nil || g.state.Epoch.BelongsTo(&g.genesis) {
		return false
	}
	s.propose(g, grouplog.KindEpoch, grouplog.BeginEpoch(&g.genesis))
	return true
}

// noteEnded records the longest TTL of the sessions that a recovery has ended.
func (s *succession) noteEnded(ttl time.Duration) {
	if s != nil {
		s.ttl = max(s.ttl, ttl)
	}
}

// holdOff returns for how long an owner may still rely on a lease of the replaced history. own stands in
// for the TTLs that were lost with it. Each of the three bounds starts no earlier than that history ended.
func (s *succession) holdOff(own time.Duration, genesis *api.Genesis, st *grouplog.State, now time.Time) time.Duration {
	if s == nil || genesis.Succession.Leases == nil {
		return 0
	}
	elapsed := max(now.Sub(s.since), time.Unix(0, st.Clock).Sub(genesis.Succession.Leases.Ended.Add(maxClockOffset)))
	if e := st.Epoch; e.BelongsTo(genesis) {
		elapsed = max(elapsed, time.Duration(st.Clock-e.Clock))
	}
	return max(lease.LeaderTerm(max(s.ttl, own))-elapsed, 0)
}

// leaseTTL returns the longest TTL that an owner may rely on, in this history or in the one before.
func leaseTTL(g *Replica) time.Duration {
	ttl := g.state.Sessions.LongestTTL()
	if s := g.succession; s.holdOff(0, &g.genesis, g.state, g.now) > 0 {
		ttl = max(ttl, s.ttl)
	}
	return ttl
}
