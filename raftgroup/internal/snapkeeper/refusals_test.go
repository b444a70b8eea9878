package snapkeeper

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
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

func TestCopyStaysIncompleteAfterALaterRefusal(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.request(1)
	s.decline()
	s.request(1)
	s.fail()
	s.check(s.refusals.responseOf(1).incomplete, "a producer would wait for its digest")
}

func TestNothingOverridesARefusal(t *testing.T) {
	for name, press := range map[string]func(*script){
		"a long log":              func(s *script) { s.writeLog(1024 * mib); s.writeLog(1024 * mib) },
		"a key rotation":          func(s *script) { s.isRotating = true },
		"a member's disk is full": func(s *script) { s.isShort = true },
		"this disk is full":       func(s *script) { s.disk, s.isDiskFull = 0, true },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "aaa", 1)
			s.holdShared()
			s.playRound(s.decline, s.fail, s.decline)
			press(s)
			s.expectNext("")
			s.expect(s.continueAfter(24*time.Hour), "")
		})
	}
}

// Many writers without a copy must not delay each snapshot of the one subscriber that has the state.
func TestLastProducerIsAskedFirstAfterARefusal(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.announce(s.request(3))
	s.request(1)
	s.fail()
	s.expectNext("ask 3")
	s.fail()
	s.expectNext("ask 2")
}

func TestWhyUncompacted(t *testing.T) {
	allRefuse := func(s *script) { s.playRound(s.decline, s.fail) }
	oneRefuses := func(s *script) { s.playRound(s.fail, func() {}) }
	allLeave := func(s *script) { s.unsubscribe(1); s.unsubscribe(2) }
	writeMuch := func(s *script) { s.writeLog(512 * mib) }
	for name, c := range map[string]struct {
		story []func(*script)
		want  error
	}{
		"a pending request":                 {story: []func(*script){writeMuch, func(s *script) { s.request(1) }}},
		"one has refused":                   {story: []func(*script){oneRefuses}},
		"all have refused":                  {[]func(*script){allRefuse}, errAllRefused},
		"all but a proxy have refused":      {[]func(*script){allRefuse, func(s *script) { s.openProxy(1) }}, errAllRefused},
		"the next round has begun":          {[]func(*script){allRefuse, func(s *script) { s.beginAttempt(1) }}, errAllRefused},
		"a new subscriber has come":         {story: []func(*script){allRefuse, func(s *script) { s.subscribe(1) }}},
		"a snapshot has followed":           {story: []func(*script){allRefuse, func(s *script) { s.holdShared() }}},
		"one is silent, and the log's long": {[]func(*script){writeMuch, oneRefuses}, errUnanswered},
		"no subscriber":                     {story: []func(*script){allRefuse, allLeave}},
		"no subscriber, and a long log":     {[]func(*script){writeMuch, allLeave}, errNoProducer},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "aa", 1)
			for _, step := range c.story {
				step(s)
			}
			if got := s.refusals.WhyUncompacted(s.state(), nil); !errors.Is(got, c.want) {
				t.Errorf("the status says %v, want %v", got, c.want)
			}
		})
	}
}

func TestWhyUncompactedNamesTheRotationAndTheLocalReason(t *testing.T) {
	s, reason := newScript(t, "a", 1), errors.New("it is empty")
	s.playRound(s.fail)
	s.isRotating = true
	got := s.refusals.WhyUncompacted(s.state(), reason)
	s.check(errors.Is(got, reason) && strings.Contains(got.Error(), "key rotation"), fmt.Sprint(got, " has both"))
}

func TestUnwellProducerIsReplacedOnlyByASessionThatHasNotRefused(t *testing.T) {
	s := newScript(t, "aaa", 1)
	isReplaced := func() bool { return ShouldReplaceProducer(s.facts().State, s.candidates(), &s.refusals) }
	s.request(1)
	s.decline()
	s.expectNext("ask 2")
	s.check(!isReplaced(), "a producer that is well has its time")
	s.unwell = s.nodes[1].id
	s.check(isReplaced(), "session 3 can take over")
	s.unsubscribe(3)
	s.check(!isReplaced(), "session 1 has refused")
}
