package snapkeeper

import (
	"testing"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
)

// Without the shared snapshot, the replica's log would have no bound.
func TestReplicaSkipsNothingWithoutTheSharedSnapshot(t *testing.T) {
	s := newScript(t, "abc", 2)
	shared := s.request(1)
	s.expect(s.announce(shared), "fetch A")
	s.endFetch(shared, snapfiles.ErrNothingCame)
	s.expect(s.announceAfter(shared, s.request(1)), "fetch B")
}

func TestReplicaSkipsWhileItAdoptsTheSharedSnapshot(t *testing.T) {
	s := newScript(t, "abc", 2)
	shared := s.request(1)
	s.announce(shared)
	s.expect(s.endFetch(shared, nil), "adopt A")
	s.expect(s.announceAfter(shared, s.request(1)), "watch the disk")
}

func TestSkippingNeedsDiskSpace(t *testing.T) {
	s := newScript(t, "abc", 2)
	shared := s.holdShared()
	s.disk = stateSize
	s.expect(s.announceAfter(shared, s.request(1)), "fetch B")
}

func TestShortageEndsSkipping(t *testing.T) {
	s := newScript(t, "abc", 2)
	shared := s.holdShared()
	s.writeLog(8 * mib)
	s.expect(s.announceAfter(shared, s.request(1)), "watch the disk")
	s.check(s.keeper.SkippedBytes(s.state())/mib == 8, "skipping costs the log between the snapshots")
	s.expect(s.keeper.TakeNewest(s.facts()), "fetch B")
	s.check(s.keeper.SkippedBytes(s.state()) == 0, "nothing is skipped")
}

func TestReasonsToShareASnapshot(t *testing.T) {
	for name, reason := range map[string]func(*script){
		"a member's disk is full": func(s *script) { s.isShort = true },
		"this disk is full":       func(s *script) { s.isDiskFull = true },
		"this disk is small":      func(s *script) { s.disk = stateSize },
		"the log is long":         func(s *script) { s.writeLog(4 * stateSize) },
		"no other site is live":   func(s *script) { s.nodes[1].up, s.nodes[2].up = false, false },
		"this site has no voter":  func(s *script) { s.end().Conf.Voters = []uint64{2, 3} },
		"a request requires it": func(s *script) {
			s.keeper.Requested(s.facts(), s.propose(&grouppb.SnapshotRequest{Session: 2, Required: true}), true)
			s.keeper.Requested(s.facts(), s.propose(&grouppb.SnapshotRequest{Session: 3}), true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "abc", 1)
			s.store(s.request(1))
			s.expect(s.review(), "announce A as optional")
			reason(s)
			s.expect(s.review(), "announce A")
		})
	}
}

func TestOnlyASoleHolderAsksTheVotersBeforeItDropsTheLog(t *testing.T) {
	for producer, want := range map[uint64]string{1: "ask the voters, trim", 2: "trim"} {
		t.Run(want, func(t *testing.T) {
			s := newScript(t, "aab", 1)
			shared, ref := s.holdShared(), s.request(producer)
			s.expect(s.announceAfter(shared, ref), "fetch B")
			s.take(ref)
			index, _ := s.keeper.KeepLog(s.facts(), ref.Index)
			s.check(index == shared.Index, "the log after the shared snapshot stays")
			s.expect(s.keeper.TakeNewest(s.facts()), want)
			index, _ = s.keeper.KeepLog(s.facts(), ref.Index)
			s.check(index == ref.Index, "the log is dropped")
		})
	}
}

func TestMemberRequiresASnapshotOnceInARefusedRound(t *testing.T) {
	s := newScript(t, "abc", 2)
	shared, lost := s.request(1), s.request(1)
	failAgain := func() []Action {
		s.expect(s.tickAfter(fetchRetry), "fetch B")
		return s.endFetch(lost, snapfiles.ErrNothingCame)
	}
	s.announceAfter(shared, lost)
	s.expect(s.endFetch(lost, snapfiles.ErrNothingCame), "")
	s.request(1)
	s.expect(failAgain(), "")
	s.decline()
	s.expect(failAgain(), "request a shared one")
	s.propose(&grouppb.SnapshotRequest{Session: 1, Required: true})
	s.decline()
	s.expect(failAgain(), "")
}

func TestLearnerKeepsNoLogForAFallback(t *testing.T) {
	s := newScript(t, "aab", 1)
	shared, ref := s.holdShared(), s.request(1)
	s.announceAfter(shared, ref)
	s.take(ref)
	s.end().Conf.Voters, s.end().Conf.Learners = []uint64{2, 3}, []uint64{1}
	index, actions := s.keeper.KeepLog(s.facts(), ref.Index)
	s.expect(actions, "")
	s.check(index == ref.Index, "the log is dropped")
}

func TestInvitedSnapshotIsShared(t *testing.T) {
	s := newScript(t, "abc", 1)
	s.keeper.Made(s.facts(), Product{Ref: s.request(1), MustShare: true})
	s.expect(s.review(), "announce A")
}
