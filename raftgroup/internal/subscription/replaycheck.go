package subscription

import (
	"fmt"
	"sync/atomic"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A copy that replays the log compares its state with the newest digest from before its session. So an edit of Apply
// cannot silently change what was acknowledged before that digest.
//
// The cursor may reach a round before the replica has the rest of the log, where a newer digest or more votes may
// follow. A difference therefore counts only once the step calls the expectation final. Until then, a copy that would
// have to stop waits. It has not passed the round's votes, and every linearizable read needs those.

// replayCheck holds that comparison. Delivery owns all but the atomic fields.
type replayCheck struct {
	expected atomic.Pointer[divergence.Committed] // nil: there is nothing to compare with
	final    atomic.Bool
	done     atomic.Bool // the replay has ended, and no comparison is open

	loadedCommits uint64           // in the snapshot that the state was restored from
	own           *divergence.Vote // its digest at a replayed round, until that is compared
	passed        *divergence.Vote // its digest at the expected round, if it has gone on to a later round before the verdict
}

// noteReplayedRound computes the digest of a replayed round, unless another round is known to be the one that counts.
func (m *machine) noteReplayedRound(at *grouplog.State, session uint64) {
	var expected uint64
	if c := m.replay.expected.Load(); c != nil {
		expected = c.Index
	}
	mayCount := at.Index == expected || at.Index > expected && session == 0
	if !mayCount || at.Commits == m.replay.loadedCommits {
		return
	}
	sum, ok := m.sumAt(at)
	if !ok {
		return
	}
	r := &m.replay
	if r.own != nil && r.own.Index == expected {
		r.passed = r.own
	}
	r.own = &divergence.Vote{Index: at.Index, Sum: sum}
}

// checkReplay precedes each move of the cursor, and reports whether the cursor must wait for the verdict.
func (m *machine) checkReplay() (wait bool) {
	r := &m.replay
	if r.own == nil {
		return false
	}
	final, expected := r.final.Load(), r.expected.Load() // in this order, because the step stores final last

	// The round that was passed counts if no later one has a digest.
	passedRoundCounts := expected != nil && r.passed != nil && r.passed.Index == expected.Index
	if final && passedRoundCounts {
		r.own, r.passed = r.passed, nil
	}
	mayContinue := m.cfg.AcceptReplay || m.durable != nil || m.digests.readyMade
	switch {
	case expected == nil || expected.Index < r.own.Index: // its votes may still come
	case expected.Index > r.own.Index || expected.Accepts(r.own.Sum):
		r.own = nil
	case !final:
		m.obstacles.doubted.Store(!mayContinue)
		return !mayContinue
	default:
		m.onWrongReplay(expected.Index, mayContinue)
	}
	if final {
		r.own = nil
	}
	m.obstacles.doubted.Store(false)
	return false
}

const wrongReplayRemedy = "nothing is lost: either run the earlier version of the program, call TakeSnapshot, and deploy again; " +
	"or accept the new state by subscribing with copycat.WithAcceptReplay(). If the earlier version stops too, " +
	"its Apply is not deterministic, for example because it stores time.Now() instead of Commit.Time, and only accepting helps"

func (m *machine) onWrongReplay(index uint64, mayContinue bool) {
	describe := func() *api.DivergenceError {
		return &api.DivergenceError{Structure: m.cfg.Structure, Index: index, Own: true, Replayed: true}
	}
	switch {
	case m.cfg.AcceptReplay:
		m.env.Logger.Warn("the replay has reached another state than the log's digest, which WithAcceptReplay accepts",
			"structure", m.cfg.Structure.String(), "index", index)
		m.digests.update(func(s *DigestStatus) { s.Accepted = true })
	case mayContinue:
		m.env.Logger.Error("copies have diverged", "error", describe())
		m.digests.update(func(s *DigestStatus) { s.WrongReplay = describe() })
		m.report(describe())
	case m.broken == nil:
		m.fail(fmt.Errorf("%w: %w; %s", api.ErrStateMachine, describe(), wrongReplayRemedy), nil)
	}
	m.wakeSource()
}

// noteReplayEnded follows each delivery of all that is committed, once that includes the session's opening.
func (m *machine) noteReplayEnded() {
	if r := &m.replay; r.own == nil && !r.done.Load() {
		r.done.Store(true)
		if m.digests.stopping.Load() {
			m.wakeSource()
		}
	}
}

// IsCheckingReplay reports whether the copy may yet turn out to differ from the expected digest, or to have none.
func (p Port) IsCheckingReplay() bool {
	m := p.s.machine
	return m != nil && m.replay.expected.Load() != nil && !m.replay.done.Load() && p.HasWholeState()
}

// noteLoaded follows the load of a snapshot, which replaces whatever was replayed.
func (r *replayCheck) noteLoaded(at *grouplog.State) {
	r.loadedCommits, r.own, r.passed = at.Commits, nil, nil
}

// Expect passes on the newest digest from before the subscription's first session, or nil.
func (p Port) Expect(c *divergence.Committed) {
	if m := p.s.machine; m != nil && m.replay.expected.Swap(c) != c {
		p.s.Notify()
	}
}

// FinishExpecting says that the last call of Expect is final.
func (p Port) FinishExpecting() {
	if m := p.s.machine; m != nil && !m.replay.final.Swap(true) && m.replay.expected.Load() != nil {
		p.s.Notify()
	}
}
