package snapkeeper

import (
	"cmp"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// An incomplete copy produces a snapshot only as the last resort: the group is under pressure, and no subscriber
// that may have the whole state is left to ask.

const (
	// declineLogLimit is the size of the log that puts a group under pressure, as waitedLog counts it.
	declineLogLimit = 512 << 20
	// negligibleBytes is the size of a snapshot and log below which a short disk puts no pressure on a group.
	negligibleBytes = 1 << 20
	// answerTime is how long a subscriber that does not answer keeps the others from being asked before the last resort.
	// A large state adds its productionTime.
	answerTime = 30 * time.Second
	// silenceLimit is how long the last resort waits for all subscribers together. A limit for each session would begin
	// anew with each restart of a process that crashes before it answers. A large state adds its productionTime
	// twice, because a subscriber that returns loads the state before it writes it.
	silenceLimit = 10 * time.Minute
)

// NotePressure has the subscribers asked again when the group comes under pressure. It does so once in a round,
// because a snapshot that fails can itself make the disk short for a moment. It needs a LastRefuser.
func (rs *Refusals) NotePressure(f Facts, c Candidates) {
	s := rs.search
	if !s.isPressed(f, c) {
		if s.wait = (wait{}); s.pressedAt <= s.round.first {
			s.pressedAt = 0
		}
		return
	}
	s.pressedAt = cmp.Or(s.pressedAt, f.State.Index+1)
	s.wait.count(f.HasLeader && s.hasIncompleteCopy(f.State), f.Now) // nobody can answer without a leader
}

// wait measures how long the last resort has been held back.
type wait struct {
	total     time.Duration
	countedAt time.Time // zero while the time does not count
}

func (w *wait) count(counts bool, now time.Time) {
	if !counts {
		w.countedAt = time.Time{}
		return
	}
	w.total += now.Sub(cmp.Or(w.countedAt, now))
	w.countedAt = now
}

func (s *search) hasIncompleteCopy(st *grouplog.State) bool {
	for session, r := range s.sessions {
		if r.incomplete && st.IsLive(session) {
			return true
		}
	}
	return false
}

// IsPressed reports whether a request for the last resort may follow.
func (rs *Refusals) IsPressed(f Facts, c Candidates) bool {
	return rs.search != nil && rs.search.isPressed(f, c)
}

// IsLastResort reports whether the request at an index is the newest one that an incomplete copy must serve.
func (rs *Refusals) IsLastResort(index uint64) bool {
	return rs.search != nil && rs.search.lastResort == index
}

// isPressed reports whether the group cannot continue without a snapshot.
func (s *search) isPressed(f Facts, c Candidates) bool {
	st := f.State
	if s.round.required || st.IsRotationPending() || s.isLogTooLong(f) {
		return true
	}
	if st.StoredBytes() < negligibleBytes {
		return false
	}
	// A subscriber whose own disk is full may have the whole state, and the group continues without its node.
	holdsState := func(session *grouplog.Session) bool { return c.IsFull(session.Node) && s.mayHaveState(session.ID, c) }
	return (f.Shortage || f.isDiskShort()) && !slices.ContainsFunc(trustedSessions(st), holdsState)
}

// isLogTooLong reports whether the log has used up its budget. The log from before the request counts in full when the
// disk is about to lose the space for the next snapshot, without which nothing would ever compact the log.
func (s *search) isLogTooLong(f Facts) bool {
	if f.State.LogSinceSnapshot() < declineLogLimit {
		return false
	}
	return s.waitedLog(f.State) >= declineLogLimit || !f.Disk.HasRoom(spaceForNext(f.State.Announced.Ref.Size)+emptyWaitSpace)
}

func (s *search) mayHaveState(session uint64, c Candidates) bool {
	return !s.sessions[session].incomplete && !c.Empties.tally.WasEmpty(session)
}

// needsLastResort reports whether the group is under pressure, and every subscriber that may have the whole state has
// refused since then, or has had its time.
func (s *search) needsLastResort(f Facts, c Candidates, sessions []*grouplog.Session) bool {
	if s.pressedAt == 0 || !s.isPressed(f, c) {
		return false
	}
	return s.wait.total >= silenceLimit+2*productionTime(f.State) || !slices.ContainsFunc(sessions, func(session *grouplog.Session) bool {
		r := s.sessions[session.ID]
		return s.mayHaveState(session.ID, c) && r.refused < max(s.pressedAt, r.asked)
	})
}
