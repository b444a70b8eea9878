package snapkeeper

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
)

// decline has the producer of the pending request refuse it, because its copy is incomplete.
func (s *script) decline() { s.refuse(s.end().Request, true) }

// fail has that producer refuse because of an error. It may have the whole state.
func (s *script) fail() { s.refuse(s.end().Request, false) }

func (s *script) refuse(r *grouplog.SnapshotRequest, incomplete bool) {
	s.propose(&grouppb.SnapshotRequest{Refusal: &grouppb.SnapshotRefusal{Session: r.Session, Index: r.Index, Incomplete: incomplete}})
}

// continueAfter is a tick of a replica that follows refusals.
func (s *script) continueAfter(d time.Duration) []Action {
	s.wait(d)
	s.refusals.NotePressure(s.facts(), s.candidates())
	return s.refusals.Continue(s.facts(), s.candidates(), patience.Retry)
}

// continueInTurn also ticks after the time that a leader leaves to the replica of the last refuser.
func (s *script) continueInTurn() []Action {
	if actions := s.continueAfter(patience.Retry); actions != nil {
		return actions
	}
	return s.continueAfter(patience.Retry)
}

func (s *script) proposeAll(actions []Action) {
	for _, action := range actions {
		if request, ok := action.(Request); ok {
			s.propose(request.Record)
		}
	}
}

// expectNext checks the request that continues the round, and commits it.
func (s *script) expectNext(want string) {
	s.t.Helper()
	actions := s.continueInTurn()
	s.expect(actions, want)
	s.proposeAll(actions)
}

// playRound asks the sessions from 1 on, which give these answers. Nobody is asked after them.
func (s *script) playRound(answers ...func()) {
	s.t.Helper()
	s.request(1)
	for i, answer := range answers {
		answer()
		s.expectNext(textIf(i+1 < len(answers), fmt.Sprint("ask ", i+2)))
	}
}

func (s *script) isRoundOver() bool { return s.refusals.IsRoundOver(s.facts(), s.candidates()) }

func (s *script) isPressed() bool { return s.refusals.IsPressed(s.facts(), s.candidates()) }

func TestRefusersReplicaAsksTheNextSessionBeforeTheLeaderDoes(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.request(1)
	s.decline()
	s.expect(s.continueAfter(0), "ask 2") // this proposal is lost
	s.expect(s.continueAfter(patience.Retry-1), "")
	s.expectNext("ask 2")
	s.expectNext("")
	s.check(!s.isRoundOver(), "session 2 has its time")
	s.decline()
	s.unsubscribe(2)
	s.expect(s.continueAfter(patience.Retry-1), "")
	s.expect(s.continueAfter(1), "ask 3")
}

func TestRoundAsksEachSessionOnceAndThenOnlyNewOnes(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.playRound(s.decline, s.fail, s.decline)
	s.expect(s.continueAfter(24*time.Hour), "")
	s.check(s.isRoundOver(), "the round is over")
	session := s.subscribe(2)
	s.check(!s.isRoundOver(), "the round continues")
	s.expect(s.continueAfter(0), "") // the replica of session 3 asks first, or else the newcomer is asked twice
	s.expectNext(fmt.Sprint("ask ", session))
}

func TestRoundLeavesOutSessionsThatCannotProduce(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.writeEmptyChanges(1)
	s.vote("aba")
	s.nodes[2].up = false
	s.openProxy(1)
	s.playRound(s.decline)
	s.check(s.isRoundOver(), "the round is over")
}

func TestUnwellNodeIsAskedLast(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.unwell = s.nodes[1].id
	s.request(1)
	s.decline()
	s.expectNext("ask 3")
	s.decline()
	s.expectNext("ask 2")
}

func TestSilentSessionDoesNotHideTheNextOne(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.playRound(s.decline, func() {})
	s.beginAttempt(1)
	s.decline()
	s.expectNext("ask 3")
	s.check(s.end().Request.Attempt == 1 && s.refusals.Attempt() == 1, "the round keeps its attempt number")
}

func TestDelayedRefusalCountsOnlyForItsOwnRequest(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.request(1)
	first := s.end().Request
	s.request(2)
	s.refuse(first, true)
	s.check(!s.refusals.IsRefused(s.state()), "the second request is not refused")
	s.decline()
	s.refuse(first, true)
	s.check(s.refusals.IsRefused(s.state()), "the second request stays refused")
	s.holdShared()
	s.request(3)
	s.refuse(first, true)
	s.check(s.refusals.LastRefuser(s.state()) == 0, "a snapshot ends the refusals before it")
}

func TestReasonsForTheLastResort(t *testing.T) {
	for name, press := range map[string]func(*script){
		"512 MiB of log":          func(s *script) { s.write() },
		"a key rotation":          func(s *script) { s.isRotating = true },
		"a member's disk is full": func(s *script) { s.isShort = true },
		"this disk is short":      func(s *script) { s.disk = 64*mib - 1 },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "aaa", 1)
			s.holdShared()
			s.writeLog(64 * mib)
			s.playRound(s.decline, s.decline, s.decline)
			s.writeLog(444 * mib)
			s.expectNext("")
			press(s)
			s.expectNext("ask 1 as the last resort")
			s.expectNext("")
		})
	}
}

func TestOnlyAnEssentialSnapshotGetsTheLastResort(t *testing.T) {
	s := newScript(t, "a", 1)
	s.requests.Suggest()
	s.proposeAll(s.send())
	s.decline()
	s.expectNext("")
	s.requests.Want()
	s.proposeAll(s.send())
	s.decline()
	s.expectNext("ask 1 as the last resort")
}

func TestFullDiskPressesNeitherATinyStructureNorPastACompleteCopy(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.playRound(s.decline, s.fail, s.decline)
	s.isShort = true
	s.check(!s.isPressed(), "a tiny structure frees nothing")
	s.write()
	s.full = s.nodes[1].id
	s.check(!s.isPressed(), "the full node may have the whole state")
	s.full = s.nodes[2].id
	s.check(s.isPressed(), "the full node's copy is incomplete")
}

func TestCompleteCopyIsAskedAgainBeforeTheLastResort(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.playRound(s.decline, s.fail, s.decline)
	s.isRotating = true
	s.expectNext("ask 2")
	s.expectNext("")
	s.fail()
	s.expectNext("ask 1 as the last resort")
	s.fail()
	s.expectNext("ask 3 as the last resort")
	s.fail()
	s.expectNext("") // errors are never overridden
	s.check(s.isRoundOver(), "the round is over")
}

func TestLastResortNeedsThePressureToLast(t *testing.T) {
	s := newScript(t, "aa", 1)
	s.playRound(s.decline, s.fail)
	s.isRotating = true
	s.expectNext("ask 2")
	s.fail()
	s.isRotating = false
	s.expectNext("")
}

// Each failing snapshot makes the disk short for a moment.
func TestPressureRepeatsRequestsOnceInARound(t *testing.T) {
	s := newScript(t, "a", 1)
	s.write()
	for attempt := range uint32(2) {
		s.beginAttempt(attempt)
		for _, want := range []string{"ask 1", ""} {
			s.fail()
			s.disk = largeDisk
			s.expectNext("")
			s.disk = 0
			s.expectNext(want)
		}
	}
}

func TestLastResortWaitsTenMinutesForASilentSession(t *testing.T) {
	s := newScript(t, "aa", 1)
	s.isRotating = true
	s.request(1)
	s.decline()
	s.expectNext("ask 2")
	s.wait(5 * time.Minute)
	s.propose(&grouppb.SnapshotRequest{Session: 2, Attempt: 1}) // this does not renew its time
	s.expect(s.continueAfter(5*time.Minute-1), "")
	s.expect(s.continueAfter(1), "ask 1 as the last resort")
}

func TestLastResortWaitsUntilADownSessionExpires(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.isRotating, s.nodes[2].up = true, false
	s.playRound(s.decline, s.decline)
	s.expect(s.continueAfter(5*time.Minute), "")
	s.apply(grouplog.KindSessionExpire, &grouppb.SessionExpire{Session: 3})
	s.expectNext("ask 1 as the last resort")
}

func TestLastResortDoesNotWaitForAStub(t *testing.T) {
	s := newScript(t, "aa", 1)
	s.playRound(s.decline, func() { s.answerEmpty(2) })
	s.isRotating = true
	s.expectNext("ask 1 as the last resort")
}

// The log turns a delayed proposal into an ordinary request if a complete copy may have become available.
func TestDelayedLastResort(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*script)
		holds     bool
	}{
		"a change":        {func(s *script) { s.writeEmptyChanges(1) }, true},
		"a proxy":         {func(s *script) { s.openProxy(2) }, true},
		"a subscriber":    {func(s *script) { s.subscribe(2) }, false},
		"another request": {func(s *script) { s.request(2) }, false},
		"a snapshot":      {func(s *script) { s.holdShared() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "aa", 1)
			s.playRound(s.decline, s.decline)
			s.check(!s.refusals.IsLastResort(s.end().Request.Index), "an ordinary request is no last resort")
			s.isRotating = true
			delayed := s.continueInTurn()
			s.expect(delayed, "ask 1 as the last resort")
			c.meanwhile(s)
			s.proposeAll(delayed)
			if got := s.refusals.IsLastResort(s.end().Request.Index); got != c.holds {
				t.Errorf("the request is the last resort: %t, want %t", got, c.holds)
			}
		})
	}
}

func TestSilenceCountsOnlyUnderPressureAndALeader(t *testing.T) {
	s := newScript(t, "aa", 1)
	s.playRound(s.decline, func() {})
	s.expect(s.continueAfter(time.Hour), "")
	s.isRotating = true
	s.expectNext("ask 2")
	s.isLeaderless = true
	s.continueAfter(time.Hour)
	s.isLeaderless = false
	s.expectNext("")
}

func TestSilentSessionHidesNoOtherFromTheLastResort(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.isRotating = true
	s.playRound(s.decline, func() {})
	s.expect(s.continueAfter(answerTime), "ask 3")
}

func TestRestartsDoNotRenewTheWaitOfTheLastResort(t *testing.T) {
	s := newScript(t, "aa", 1)
	s.isRotating = true
	s.playRound(s.decline, func() {})
	s.expect(s.continueAfter(9*time.Minute), "")
	s.unsubscribe(2)
	s.expectNext(fmt.Sprint("ask ", s.subscribe(2)))
	s.expect(s.continueAfter(time.Minute), "ask 1 as the last resort")
}

func TestLateCompleteSnapshotVoidsTheLastResort(t *testing.T) {
	for _, overtakesRequest := range []bool{false, true} {
		t.Run(fmt.Sprint(overtakesRequest), func(t *testing.T) {
			s := newScript(t, "aa", 1)
			s.isRotating = true
			ref := s.request(2)
			s.beginAttempt(1)
			s.decline()
			s.expectNext("ask 2")
			lastResort := s.continueAfter(silenceLimit)
			if overtakesRequest {
				s.announce(ref)
			}
			if s.proposeAll(lastResort); !overtakesRequest {
				s.announce(ref)
			}
			ref.Index, ref.Maker = s.end().Request.Index, 1
			s.snapshots = append(s.snapshots, ref.Index)
			s.store(ref)
			s.review()
			s.check(s.keeper.Unannounced().Index == 0, "the incomplete snapshot is dropped")
		})
	}
}

func TestOnlyAFileWithoutAHolderNeedsTheLastResort(t *testing.T) {
	s := newScript(t, "aa", 1)
	held := s.holdShared()
	s.playRound(s.decline, s.decline)
	s.keeper.Missing(s.facts(), held)
	needs := func(err error) bool {
		defer s.tickAfter(time.Minute)
		return slices.Contains(s.endFetch(held, err), Action(NeedSnapshot))
	}
	s.check(!needs(snapfiles.ErrNothingCame), "one miss proves nothing")
	s.check(!needs(errors.Join(snapfiles.ErrNothingCame, api.ErrBusy)), "a busy node may have the file")
	s.check(needs(snapfiles.ErrNothingCame), "the file is lost")
}

func TestSnapshotAwaitsNoDigestFromAnIncompleteCopy(t *testing.T) {
	s := newScript(t, "aaa", 1)
	ref := s.request(1)
	s.keeper.Made(s.facts(), Product{Ref: ref, HasDigest: true})
	s.vote("a")
	for _, session := range []uint64{2, 3} {
		s.expect(s.review(1, 2, 3), "")
		s.refuse(&grouplog.SnapshotRequest{Session: session, Index: ref.Index}, true)
	}
	s.check(!s.refusals.IsRefused(s.state()), "the producer has not refused")
	s.expect(s.review(1, 2, 3), "announce A")
}

// An incomplete copy proves that there is state, whatever the other subscribers answer after it.
func TestEmptySnapshotWaitsAfterADeclineAndALaterFailure(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.request(2)
	s.decline()
	s.request(3)
	s.fail()
	s.storeEmpty(s.request(1), 0)
	s.expect(s.review(), "")
}
