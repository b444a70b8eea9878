package subscription

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const (
	// digestShare is how many times as long as its digests a copy spends on other things.
	digestShare = 100
	// digestBurst is by how many digests a copy may exceed that share for a while, for the rounds of copies that stop.
	digestBurst = 3
	// digestRecheck is how long a result of nil is taken to hold.
	digestRecheck = time.Minute
)

// DigestSupport says whether a copy has a digest.
type DigestSupport uint8

// The answers.
const (
	DigestIrrelevant DigestSupport = iota // the subscriber has no state that CopyCat applies changes to, or no whole one
	DigestUntried                         // StateDigest has not been called
	DigestPresent
	DigestAbsent // there is no such method, or its last result was nil
)

// DigestStatus is what the step knows of a copy's digests. It is replaced, never changed.
type DigestStatus struct {
	Support DigestSupport
	Votes   []divergence.Vote // the most recent ones, oldest first
	// The last round of its session in which the copy took part, or tried to.
	Index, Commits uint64
	SkippedAt      uint64    // index of a later round that it left out to save time, or 0
	Accepted       bool      // it has accepted a replay that differs from the log's digest, and has not voted since
	PaidAt         time.Time // when the digests so far have taken no more than their share
	// WrongReplay describes a copy that has gone on after such a replay without accepting it, until it next votes.
	WrongReplay *api.DivergenceError
}

// digests is a state machine's part in the rounds of digests. Delivery owns all but the atomic fields.
type digests struct {
	digester  api.Digester // may be nil
	readyMade bool
	status    atomic.Pointer[DigestStatus]
	stopping  atomic.Bool // the subscription or its node is about to end
	cost      time.Duration
	calledAt  time.Time
}

// The statuses with which copies begin. Most never leave the first.
var untried, absent, irrelevant = DigestStatus{Support: DigestUntried}, DigestStatus{Support: DigestAbsent}, DigestStatus{}

func (m *machine) initDigests() {
	d := &m.digests
	d.digester, _ = m.cfg.Machine.(api.Digester)
	_, d.readyMade = m.cfg.Machine.(ability.Kinded)
	switch {
	case m.proxy || m.handle != nil:
		d.status.Store(&irrelevant)
	case d.digester == nil:
		d.status.Store(&absent)
	default:
		d.status.Store(&untried)
	}
}

func (d *digests) update(change func(*DigestStatus)) {
	next := *d.status.Load()
	change(&next)
	d.status.Store(&next)
}

// sumAt calls StateDigest on the state of the cursor. It reports false if other copies could not match the result.
func (m *machine) sumAt(at *grouplog.State) (_ divergence.Sum, ok bool) {
	d := &m.digests
	var digest []byte
	began := m.env.Clock.Now()
	if m.call("StateDigest", func() error { digest = d.digester.StateDigest(); return nil }) != nil {
		return divergence.Sum{}, false
	}
	d.calledAt = m.env.Clock.Now()
	d.cost = d.calledAt.Sub(began)
	d.update(func(s *DigestStatus) {
		if s.PaidAt.Before(began) {
			s.PaidAt = began
		}
		s.PaidAt, s.Support = s.PaidAt.Add(digestShare*d.cost), DigestPresent
		if digest == nil {
			s.Support = DigestAbsent
		}
	})
	hidden := m.hideDigest(at, digest)
	return divergence.SumOf(hidden), hidden != nil && !m.isIncomplete()
}

// takeRound is the machine's part in the round of digests that an entry announces. A round from before the session is
// being replayed. mayOmit says that no snapshot depends on the round.
func (m *machine) takeRound(at *grouplog.State, session uint64, mayOmit bool) {
	d := &m.digests
	switch {
	case d.digester == nil || m.broken != nil:
	case session == 0 || session > at.Index:
		m.noteReplayedRound(at, session)
	case mayOmit && !d.stopping.Load() && d.status.Load().PaidAt.Sub(m.env.Clock.Now()) > digestBurst*digestShare*d.cost:
		d.update(func(s *DigestStatus) { s.SkippedAt = at.Index })
	default:
		m.vote(at, session)
	}
}

// vote computes a digest for the step to propose.
func (m *machine) vote(at *grouplog.State, session uint64) {
	sum, ok := m.sumAt(at)
	if m.isIncomplete() {
		m.obstacles.abstainedAt.Store(at.Index)
	}
	m.digests.update(func(s *DigestStatus) {
		s.Index, s.Commits, s.SkippedAt = at.Index, at.Commits, 0
		s.Accepted, s.WrongReplay = false, nil // the copies' votes take over
		if ok {
			kept := s.Votes[max(len(s.Votes)+1-divergence.Rounds, 0):]
			s.Votes = append(slices.Clone(kept), divergence.Vote{Session: session, Index: at.Index, Sum: sum, Commits: at.Commits})
		}
	})
	m.wakeSource()
}

// probeDigest finds out whether a copy that has caught up has a digest, if no round has shown that. A copy without one
// voids the log's digest, and announces no rounds.
func (m *machine) probeDigest(at *grouplog.State) {
	d := &m.digests
	if d.digester == nil {
		return
	}
	support := d.status.Load().Support
	mustKnow := support == DigestUntried && m.replay.expected.Load() != nil
	mayHaveChanged := support == DigestAbsent && m.env.Clock.Now().Sub(d.calledAt) >= digestRecheck
	if mustKnow || mayHaveChanged {
		m.sumAt(at)
		m.wakeSource()
	}
}

// DigestStatus returns the copy's status, which the caller must not change.
func (p Port) DigestStatus() *DigestStatus {
	m := p.s.machine
	if m == nil {
		return &irrelevant
	}
	return m.digests.status.Load()
}

// Digests returns the state machine's most recent digests, oldest first. The caller must not change them.
func (p Port) Digests() []divergence.Vote { return p.DigestStatus().Votes }

// HasWholeState reports whether the copy is neither broken nor incomplete, and does not fail to load.
func (p Port) HasWholeState() bool {
	o := &p.s.obstacles
	return o.failedMake.Load() != NeverMakes && o.incomplete.Load() == nil && o.failedLoad.Load() == nil
}

// BeginLastRound reports whether a subscription that is about to end may have to commit a digest, or to void one.
// From then on it omits no round. A ready-made structure has no Apply that a deploy could change, so it never has to.
func (s *Subscription) BeginLastRound() bool {
	m := s.machine
	if m == nil || m.digests.readyMade {
		return false
	}
	m.digests.stopping.Store(true)
	status := m.digests.status.Load()
	hasWritten := m.digests.digester != nil && s.owed.Load() > 0
	mayVoid := status.Support != DigestPresent && m.replay.expected.Load() != nil
	return status.Support != DigestIrrelevant && (hasWritten || mayVoid || m.cfg.AcceptReplay)
}
