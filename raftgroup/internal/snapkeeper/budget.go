package snapkeeper

import (
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A group waits for a better producer until a budget of log or time is used up. A large state has a longer log when
// its snapshot is requested, and takes longer to produce. Neither must count against those budgets.

const (
	// logBeforeRequest is the most log from before the request that counts as waiting. A small state has that much
	// with the default options. So 448 MiB of a budget of 512 MiB always remain after the request.
	logBeforeRequest = 64 << 20
	// slowProduction is the lowest rate, in bytes per second, at which a program is expected to write or load its state.
	slowProduction = 8 << 20
)

// logBudget measures the log since a snapshot was first requested. It depends only on the log after the last snapshot,
// so a replica that restarts finds the same value.
type logBudget struct {
	from    int64 // State.LogBytes when the wait began
	renewed bool
}

// renewAfterLostProducer begins the wait anew if a session has ended while it owed the snapshot of a large state.
// The log that was written during its production may exceed the whole budget, and its copy may be the only one.
// This happens once for each snapshot, so that a program that keeps crashing cannot make the log grow without bound.
func (s *search) renewAfterLostProducer(st *grouplog.State) {
	if s.budget.renewed || st.Announced.Ref.Size <= grouplog.SmallState {
		return
	}
	for session, r := range s.sessions {
		if r.asked > r.refused && !st.IsLive(session) {
			s.budget = logBudget{from: st.LogBytes(), renewed: true}
		}
	}
}

// waitedLog returns how much of the log after the last snapshot counts against a budget. s may be nil.
func (s *search) waitedLog(st *grouplog.State) int64 {
	var sinceRequest int64
	if s != nil {
		sinceRequest = st.LogBytes() - s.budget.from
	}
	return min(st.LogSinceSnapshot(), logBeforeRequest+sinceRequest)
}

// productionTime returns how much longer the state may take to write, or to load, than a small one.
func productionTime(st *grouplog.State) time.Duration {
	beyondSmall := max(st.Announced.Ref.Size-grouplog.SmallState, 0)
	return time.Duration(beyondSmall/slowProduction) * time.Second
}

// ExtraProducerTime returns Patience.Extra for the pending request. A producer that hangs looks like a slow one, so the
// extra time ends when the log since the request has half of the state's size, or when a disk runs low.
func ExtraProducerTime(f Facts) time.Duration {
	extra, size := productionTime(f.State), f.State.Announced.Ref.Size
	if extra == 0 || f.State.BytesSinceRequest() >= size/2 || !f.HasSpaceForLog(size) {
		return 0
	}
	return extra
}
