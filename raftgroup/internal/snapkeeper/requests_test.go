package snapkeeper

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

func (s *script) send() []Action { return s.requests.Send(&s.keeper, 1, Turn{}, s.end().Index, s.now) }

// beginAttempt has the leader ask session 1, and returns the index of that request.
func (s *script) beginAttempt(attempt uint32) uint64 {
	index := s.propose(&grouppb.SnapshotRequest{Session: 1, Attempt: attempt}).Index
	s.requests.Follow(s.state(), s.now)
	return index
}

func (s *script) expectOverdueAfter(d time.Duration) {
	s.t.Helper()
	s.check(!s.requests.IsOverdue(s.state(), s.now.Add(d-1), patience), "the producer has "+d.String())
	s.check(s.requests.IsOverdue(s.state(), s.now.Add(d), patience), "the producer is overdue after "+d.String())
}

// failRound has all three sessions fail.
func (s *script) failRound() {
	s.t.Helper()
	for range 3 {
		s.fail()
		s.proposeAll(s.continueInTurn())
	}
	s.check(s.isRoundOver(), "the round is over")
}

func (s *script) expectNextRound(want time.Time) {
	s.t.Helper()
	if got := s.requests.NextRound(s.facts(), patience); !got.Equal(want) {
		s.t.Fatalf("the next round begins in %s, want %s", got.Sub(s.now), want.Sub(s.now))
	}
}

func TestWantedSnapshotIsRequiredOnce(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.requests.Want()
	s.check(s.requests.IsWanted() && s.requests.IsNeeded(s.state(), &s.keeper), "a snapshot is needed")
	s.expect(s.send(), "ask 1 (required)")
	s.expect(s.send(), "ask 1")
}

// Each refusal sets a channel subscriber back to the last snapshot, so even the first pause is long.
func TestPauseDoublesForEachRound(t *testing.T) {
	s := newScript(t, "aaa", 1)
	for attempt, pause := range map[uint32]time.Duration{0: 30 * time.Second, 1: time.Minute, 4: 8 * time.Minute, 5: 16 * time.Minute, 64: 16 * time.Minute} {
		began := s.now
		s.beginAttempt(attempt)
		s.failRound()
		s.expectNextRound(began.Add(pause))
	}
}

// A subscriber whose provider always fails replays the whole log in each round, so a longer log must grow by more.
func TestGrowingLogShortensThePause(t *testing.T) {
	s := newScript(t, "aaa", 1)
	due := int(s.state().Options.SnapshotEntries)
	for round, growth := range []int{due, 2 * due} {
		began := s.now
		s.beginAttempt(9 + uint32(round))
		s.failRound()
		s.writeEmptyChanges(growth - 1)
		s.expectNextRound(began.Add(16 * time.Minute))
		s.writeEmptyChanges(1)
		s.expectNextRound(began.Add(30 * time.Second))
		for range 7 {
			s.writeEmptyChanges(due)
		}
	}
}

func TestLargeChangesShortenThePause(t *testing.T) {
	s := newScript(t, "aaa", 1)
	began, due := s.now, int(s.state().Options.SnapshotBytes)
	s.beginAttempt(9)
	s.failRound()
	s.writeLog(due / 2)
	s.expectNextRound(began.Add(16 * time.Minute))
	s.writeLog(due)
	s.expectNextRound(began.Add(30 * time.Second))
}

func TestFailedDiskShortensThePauseOfItsRound(t *testing.T) {
	s := newScript(t, "aaa", 1)
	began := s.now
	s.requests.Failed(s.beginAttempt(9))
	s.failRound()
	s.expectNextRound(began.Add(64 * time.Second))
	began = s.now
	s.beginAttempt(10)
	s.failRound()
	s.expectNextRound(began.Add(16 * time.Minute))
}

func TestWantEndsThePauseOnce(t *testing.T) {
	s := newScript(t, "aaa", 1)
	began := s.now
	s.beginAttempt(9)
	s.failRound()
	s.expectNextRound(began.Add(16 * time.Minute))
	s.requests.Want()
	s.expectNextRound(s.now)

	began = s.now
	s.proposeAll(s.requests.Send(&s.keeper, 1, Turn{Attempt: 10}, s.end().Index, s.now))
	s.failRound()
	s.requests.Want()
	s.expectNextRound(began.Add(16 * time.Minute))
}

func TestProducersTimeDoublesAndOutlastsALeadershipChange(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.beginAttempt(1)
	s.expectOverdueAfter(time.Minute)
	s.beginAttempt(20)
	s.wait(time.Minute)
	s.requests = s.requests.Next()
	s.check(!s.requests.Follow(s.state(), s.now), "the request is known")
	s.expectOverdueAfter(15 * time.Minute)
	paced := patience
	paced.Paced = time.Second
	s.check(!s.requests.IsOverdue(s.state(), s.now.Add(15*time.Minute), paced), "pacing adds time")
}

func TestFailedOutvotedOrEndedProducerIsPassedOverEarly(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.requests.Failed(s.beginAttempt(0))
	s.expectOverdueAfter(patience.Retry)
	s.beginAttempt(1)
	s.vote("abb")
	s.requests.Follow(s.state(), s.now)
	s.expectOverdueAfter(2 * patience.Retry)
	s.unsubscribe(1)
	s.check(s.requests.IsOverdue(s.state(), s.now, patience), "an ended session gets no time")
}

func TestLateProducerGetsMoreTime(t *testing.T) {
	s := newScript(t, "aaa", 1)
	slow := s.request(1)
	s.requests.Follow(s.state(), s.now)
	s.wait(30 * time.Second)
	s.beginAttempt(1)
	s.wait(10 * time.Second)
	s.announce(slow)
	s.requests.Announced(s.state(), s.now, patience.Timeout)
	s.expectOverdueAfter(time.Minute + 2*40*time.Second)

	s.holdShared() // a quick snapshot takes that time back
	s.requests.Announced(s.state(), s.now, patience.Timeout)
	s.beginAttempt(0)
	s.expectOverdueAfter(patience.Timeout)
}

func TestRequestWaitsUntilTheLastOneIsOldAndApplied(t *testing.T) {
	s := newScript(t, "aaa", 1)
	actions, last, later := s.send(), s.end().Index, s.now.Add(patience.Retry)
	s.check(!s.requests.MaySend(s.state(), last, later.Add(-1), patience), "requests keep their distance")
	s.check(s.requests.MaySend(s.state(), last, later, patience), "a dropped proposal is repeated")
	s.check(!s.requests.MaySend(s.state(), last+1, later, patience), "an appended request is not repeated")
	s.proposeAll(actions)
	s.check(s.requests.MaySend(s.state(), last+1, later, patience), "an applied request allows the next")
}
