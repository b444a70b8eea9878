package snapkeeper

import (
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/snapshot"
)

const gib = 1024 * mib

// sizeCase is a state of some size, and the log after which a busy group requests its snapshot.
type sizeCase struct {
	size       int64
	logBefore  int
	production time.Duration
}

var sizeCases = map[string]sizeCase{
	"32 MiB":  {32 * mib, 64 * mib, 0},
	"256 MiB": {256 * mib, 512 * mib, 28 * time.Second},
	"1 GiB":   {gib, 512 * mib, 124 * time.Second},
	"20 GiB":  {20 * gib, gib, 2556 * time.Second},
}

// forSizes plays a story to replica 1 for each size. The replica holds a snapshot of that size, and the next one is due.
func forSizes(t *testing.T, sites string, story func(s *script, c sizeCase)) {
	t.Parallel()
	for name, c := range sizeCases {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, sites, 1)
			s.holdSized(c.size)
			s.writeLog(c.logBefore)
			s.check(s.state().SnapshotDue() && !s.state().MayPostponeSnapshot(c.size), "a snapshot is requested now")
			story(s, c)
		})
	}
}

// requestSized is request for a state of a size.
func (s *script) requestSized(size int64) snapshot.Ref {
	ref := s.request(1)
	ref.Size = size
	return ref
}

// holdSized is holdShared for a state of a size.
func (s *script) holdSized(size int64) snapshot.Ref {
	s.t.Helper()
	ref := s.requestSized(size)
	s.announce(ref)
	s.take(ref)
	return ref
}

// holdBackEmpty has session 1 return nothing for a new request, after a snapshot with bytes.
func (s *script) holdBackEmpty() {
	s.t.Helper()
	s.keeper.Made(s.facts(), Product{Ref: s.request(1), EmptyAfter: &LastSnapshot{Index: s.keeper.Held().Index}})
	s.expect(s.review(), "")
}

// expectEmptyAfter checks that the empty snapshot is adopted after so much more log, and not earlier.
func (s *script) expectEmptyAfter(log int) {
	s.t.Helper()
	s.writeLog(log - entrySize)
	s.expect(s.review(), "")
	s.write()
	s.expect(s.review(), "announce "+s.name(s.keeper.Unannounced().Index)+" as empty")
}

func TestEmptySnapshotWaitsFor448MiBAfterTheRequest(t *testing.T) {
	forSizes(t, "a", func(s *script, _ sizeCase) {
		s.holdBackEmpty()
		s.expectEmptyAfter(448 * mib)
	})
}

// An explicit SnapshotBytes delays the request as a large state does.
func TestLargeSnapshotBytesDoesNotUseUpTheWait(t *testing.T) {
	s := newScript(t, "a", 1)
	s.holdSized(mib)
	s.end().Options.SnapshotBytes = 600 * mib
	s.writeLog(600 * mib)
	s.holdBackEmpty()
	s.expectEmptyAfter(448 * mib)
}

func TestLaterRequestsAndRestartsDoNotRenewTheWait(t *testing.T) {
	forSizes(t, "a", func(s *script, _ sizeCase) {
		s.holdBackEmpty()
		s.writeLog(400 * mib)
		s.replayRefusals()
		s.holdBackEmpty()
		s.expectEmptyAfter(48 * mib)
	})
}

// replayRefusals forgets the requests, and follows those after the held snapshot again, as a replica that starts does.
func (s *script) replayRefusals() {
	s.refusals = Refusals{}
	for _, e := range s.log[s.keeper.Held().Index+1:] {
		if e.state.Request != nil && e.state.Request.Index == e.state.Index {
			s.refusals.Requested(e.state, &e.outcome, s.now)
		}
	}
}

// The only copy crashes near the end of a long production. The second crash renews nothing.
func TestLostProducerOfALargeStateRenewsTheWaitOnce(t *testing.T) {
	forSizes(t, "aaa", func(s *script, c sizeCase) {
		s.request(2)
		s.writeLog(400 * mib)
		s.unsubscribe(2)
		s.request(3)
		s.writeLog(40 * mib)
		s.unsubscribe(3)
		s.holdBackEmpty()
		if c.production == 0 {
			s.expectEmptyAfter(8 * mib)
		} else {
			s.expectEmptyAfter(408 * mib)
		}
	})
}

func TestHeldBackSnapshotIsReportedBeforeTheWaitEnds(t *testing.T) {
	forSizes(t, "a", func(s *script, _ sizeCase) {
		s.holdBackEmpty()
		s.writeLog(192 * mib)
		s.check(errors.Is(s.empties.WhyUncompacted(s.state(), s.refusals), errHeldBack), "the status names the empty snapshot")
	})
}

func TestLastResortWaitsFor448MiBAfterTheRequest(t *testing.T) {
	forSizes(t, "a", func(s *script, _ sizeCase) {
		s.playRound(s.decline)
		s.writeLog(444 * mib)
		s.expectNext("")
		s.write()
		s.expectNext("ask 1 as the last resort")
	})
}

// Only incomplete copies run, perhaps permanently. A longer wait would leave no space for their snapshot.
func TestLastResortComesWhileItsSnapshotStillFits(t *testing.T) {
	forSizes(t, "a", func(s *script, c sizeCase) {
		s.disk = disk(c.size + c.size/4 + 64*mib)
		s.playRound(s.decline)
		s.disk--
		s.expectNext(textIf(c.logBefore >= 512*mib, "ask 1 as the last resort"))
	})
}

func TestLastResortLeavesTimeToLoadAndWriteTheState(t *testing.T) {
	forSizes(t, "aa", func(s *script, c sizeCase) {
		s.isRotating = true
		s.request(1)
		s.decline()
		s.expectNext("ask 2")
		s.expect(s.continueAfter(10*time.Minute+2*c.production-patience.Retry-1), "")
		s.expect(s.continueAfter(patience.Retry+1), "ask 1 as the last resort")
	})
}

func TestPressedGroupLeavesAProducerTimeToWriteTheState(t *testing.T) {
	forSizes(t, "aaa", func(s *script, c sizeCase) {
		s.isRotating = true
		s.playRound(s.decline, func() {})
		sinceRequest := s.now.Sub(s.refusals.search.changedAt)
		s.expect(s.continueAfter(30*time.Second+c.production-sinceRequest-1), "")
		s.expect(s.continueAfter(1), "ask 3")
	})
}

func (s *script) isOverdueAfter(d time.Duration) bool {
	p := patience
	p.Extra = ExtraProducerTime(s.facts())
	return s.requests.IsOverdue(s.state(), s.now.Add(d), p)
}

func TestProducersTimeGrowsWithTheState(t *testing.T) {
	forSizes(t, "aaa", func(s *script, c sizeCase) {
		s.beginAttempt(0)
		limit := patience.Timeout + c.production
		s.check(!s.isOverdueAfter(limit-1) && s.isOverdueAfter(limit), "the producer has "+limit.String())
	})
}

func TestReasonsToEndAProducersExtraTime(t *testing.T) {
	for name, reason := range map[string]func(*script){
		"the log has half of the state's size": func(s *script) { s.write() },
		"this disk is small":                   func(s *script) { s.disk = 512 * mib },
		"a member's disk is full":              func(s *script) { s.isShort = true },
		"the session has ended":                func(s *script) { s.unsubscribe(1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "aaa", 1)
			s.holdSized(256 * mib)
			s.beginAttempt(0)
			s.writeLog(124 * mib)
			s.check(!s.isOverdueAfter(patience.Timeout), "the producer has extra time")
			reason(s)
			s.check(s.isOverdueAfter(patience.Timeout), "the producer is overdue")
		})
	}
}
