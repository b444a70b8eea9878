package snapkeeper

import (
	"testing"
	"time"
)

const slack = mib

// producerOf describes the replica's own subscriber, whose state machine reports a size.
func (s *script) producerOf(size int64) Producer {
	return Producer{Session: uint64(s.replica), Size: size, Known: true, Sized: true, Last: new(Attempt)}
}

func (s *script) isWorthAsking(p Producer) bool { return p.IsWorthAsking(s.facts(), slack) }

func (s *script) isDue(p Producer) bool { return s.reclaimer.IsDue(s.facts(), p, patience.Retry) }

// commitDeletion commits a change after which a snapshot is worth requesting.
func (s *script) commitDeletion() {
	s.writeEmptyChanges(1)
	s.reclaimer.Tick(s.state(), s.now)
	s.reclaimer.NoteWanted(true, s.now)
}

func (s *script) expectDueAfter(d time.Duration, p Producer) {
	s.t.Helper()
	s.wait(d - 1)
	s.check(!s.isDue(p), "the request waits for "+d.String())
	s.wait(1)
	s.check(s.isDue(p), "the request is due after "+d.String())
}

func TestReclaimingLeavesTheSlackAlone(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.check(!MayReclaim(s.state(), slack) && !s.isWorthAsking(s.producerOf(0)), "a few bytes stay")
	s.write()
	s.check(MayReclaim(s.state(), slack) && s.isWorthAsking(s.producerOf(0)), "4 MiB are reclaimed")
}

func TestReclaimingMustFreeHalfOfWhatItWrites(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.holdShared()
	s.check(s.isWorthAsking(s.producerOf(66*mib)), "freeing 34 of 100 MiB is enough")
	s.check(!s.isWorthAsking(s.producerOf(67*mib)), "freeing 33 MiB is too little")
}

func TestFullDiskReclaimsASixteenthIfTheSnapshotFits(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.holdShared()
	s.isDiskFull = true
	s.check(s.isWorthAsking(s.producerOf(94*mib)), "freeing 6 of 100 MiB is enough")
	s.check(!s.isWorthAsking(s.producerOf(95*mib)), "freeing 5 MiB is too little")
	s.disk = 93 * mib
	s.check(!s.isWorthAsking(s.producerOf(94*mib)), "the snapshot must fit")
}

func TestLoadingOrOutvotedCopyDoesNotReclaim(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.holdShared()
	loading := s.producerOf(0)
	loading.Known = false
	s.check(!s.isWorthAsking(loading), "a loading copy is not asked")
	s.vote("abb")
	s.check(!s.isWorthAsking(s.producerOf(0)), "an outvoted copy is not asked")
}

func TestSmallStateBehindALongLogGetsASnapshot(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.writeEmptyChanges(4096)
	p := s.producerOf(100)
	s.check(MayReclaim(s.state(), slack) && s.isWorthAsking(p), "the replay is worth a snapshot")
	guessed, loading := p, p
	guessed.Sized, loading.Known = false, false
	s.check(!s.isWorthAsking(guessed) && !s.isWorthAsking(loading), "the size must be certain")
	s.check(!s.isWorthAsking(s.producerOf(mib)), "the state must be smaller than the log")
	s.isDiskFull = true
	s.check(!s.isWorthAsking(p), "a full disk has no space for that")
	s.isDiskFull = false
	s.request(2)
	s.check(!s.isWorthAsking(p), "one request is enough")
}

func TestPendingRequestIsReplacedOnlyOnAFullDiskAfterAChange(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.holdShared()
	p := s.producerOf(10 * mib)
	p.Asked(s.state(), s.now)
	s.request(1)
	s.isDiskFull = true
	s.check(!s.isWorthAsking(p), "the same state is not requested again")
	smaller := p
	smaller.Size = mib
	s.check(s.isWorthAsking(smaller), "a smaller state is requested")
	s.writeEmptyChanges(1)
	s.check(s.isWorthAsking(p), "a changed state is requested")
	s.isDiskFull = false
	s.check(!s.isWorthAsking(p), "with free space, the leader repeats the request")
}

// The state machine reports 1 MiB, and writes 100 MiB.
func TestLowEstimateDoesNotRepeatSnapshots(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.holdShared()
	p := s.producerOf(mib)
	p.Asked(s.state(), s.now)
	s.check(s.isWorthAsking(p), "a lost proposal is repeated")
	s.holdShared()
	s.check(!s.isWorthAsking(p), "the same state is not written again")
	s.writeEmptyChanges(1)
	s.check(s.isWorthAsking(p), "a change allows another attempt")
}

func TestReclaimingWaitsForTheGroupToSettleAndBetweenRequests(t *testing.T) {
	s := newScript(t, "aaa", 1)
	p := s.producerOf(0)
	s.commitDeletion()
	s.expectDueAfter(SettleTime, p)
	p.Asked(s.state(), s.now)
	s.expectDueAfter(patience.Retry, p)
	s.isLeaderless = true
	s.check(!s.isDue(p), "a request needs a leader")
}

func TestBusyGroupReclaimsToo(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.commitDeletion()
	s.wait(BusyWait - time.Millisecond)
	s.commitDeletion()
	s.expectDueAfter(time.Millisecond, s.producerOf(0))
	s.reclaimer.NoteWanted(false, s.now)
	s.commitDeletion()
	s.expectDueAfter(SettleTime, s.producerOf(0))
}

func TestRestartedProcessReclaimsAtOnceTheFirstTime(t *testing.T) {
	s := newScript(t, "aaa", 1)
	p := s.producerOf(0)
	p.Restarted = true
	s.commitDeletion()
	s.check(s.isDue(p), "the first request does not wait")
	p.Asked(s.state(), s.now)
	s.wait(patience.Retry)
	s.commitDeletion()
	s.expectDueAfter(SettleTime, p)
}

func TestOlderSessionsOnOtherNodesReclaimFirst(t *testing.T) {
	for sites, turns := range map[string]time.Duration{"aaa": 2, "aaaaaaa": maxTurns} {
		t.Run(sites, func(t *testing.T) {
			s := newScript(t, sites, 1)
			p := s.producerOf(0)
			p.Session = s.subscribe(1)
			s.subscribe(2)
			s.reclaimer.NoteWanted(true, s.now)
			s.expectDueAfter(turns*turnTime, p)
		})
	}
}

func TestLeavingSubscriberNeitherPostponesNorWaitsForItsTurn(t *testing.T) {
	s := newScript(t, "aaa", 3)
	p := s.producerOf(stateSize)
	leaving := p
	leaving.Leaving = true
	s.commitDeletion()
	s.check(s.isDue(leaving), "a leaving subscriber asks at once")
	s.wait(2 * BusyWait)
	s.commitDeletion()
	s.check(!s.isDue(p), "a subscriber that stays postpones")
}

// The leader requests the snapshot as soon as the postponement ends. Session 3 then has the third turn.
func TestTurnsBeginWhenThePostponementEnds(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*script)
		wait time.Duration
	}{
		"the log is long":    {func(s *script) { s.writeLog(2 * stateSize) }, SettleTime + 2*turnTime},
		"this disk runs low": {func(s *script) { s.disk = 2 * stateSize }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "abc", 3)
			s.holdShared()
			p := s.producerOf(stateSize)
			s.commitDeletion()
			s.wait(2 * BusyWait)
			s.commitDeletion()
			s.reclaimer.NotePostponed(s.facts(), p)
			c.end(s)
			if c.wait > 0 {
				s.expectDueAfter(c.wait, p)
			}
			s.check(s.isDue(p), "the request is due")
		})
	}
}

func TestReasonsNotToPostpone(t *testing.T) {
	for name, reason := range map[string]func(*script){
		"a storage-only member":     func(s *script) { s.unsubscribe(3) },
		"a member has only a proxy": func(s *script) { s.unsubscribe(3); s.openProxy(3) },
		"a member's disk is full":   func(s *script) { s.isShort = true },
		"this disk is small":        func(s *script) { s.disk = 2 * stateSize },
		"the log is long":           func(s *script) { s.writeLog(2 * stateSize) },
		"the group has settled": func(s *script) {
			s.reclaimer.Tick(s.state(), s.now)
			s.wait(SettleTime)
			s.reclaimer.Tick(s.state(), s.now)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "aaa", 1)
			s.holdShared()
			s.writeEmptyChanges(1)
			s.check(s.reclaimer.Postpones(s.facts(), stateSize), "a busy group postpones")
			reason(s)
			s.check(!s.reclaimer.Postpones(s.facts(), stateSize), "the group no longer postpones")
		})
	}
}
