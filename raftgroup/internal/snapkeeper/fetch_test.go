package snapkeeper

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/snapshot"
)

func TestPauseAfterAFailedFetch(t *testing.T) {
	for name, c := range map[string]struct {
		err   error
		pause time.Duration
	}{
		"no holder":     {snapfiles.ErrNothingCame, fetchRetry},
		"a busy holder": {errors.Join(snapfiles.ErrNothingCame, api.ErrBusy), busyRetry},
		"no space":      {snapshot.ErrNoSpace, roomRetry},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "aaa", 2)
			ref := s.request(1)
			s.announce(ref)
			s.endFetch(ref, c.err)
			s.check(errors.Is(s.keeper.FetchError(), c.err), "the status has the error")
			s.expect(s.tickAfter(c.pause-1), "")
			s.expect(s.tickAfter(1), "fetch A")
			s.take(ref)
			s.check(s.keeper.FetchError() == nil, "the error is gone")
		})
	}
}

// miss has so many attempts find no holder. A fetch must be in flight.
func (s *script) miss(ref snapshot.Ref, attempts int) {
	for range attempts {
		s.endFetch(ref, snapfiles.ErrNothingCame)
		s.tickAfter(fetchRetry)
	}
}

func TestLostSnapshotIsReplacedOnce(t *testing.T) {
	s := newScript(t, "aaa", 2)
	for _, isReplaced := range []bool{true, false} {
		ref := s.request(1)
		s.announce(ref)
		s.miss(ref, maxMisses-1)
		s.check(!s.keeper.Lacks(ref.Index) && !s.requests.IsNeeded(s.state(), &s.keeper), "the replica still tries")
		s.miss(ref, 1)
		s.check(s.keeper.Lacks(ref.Index) && s.requests.IsLacked(&s.keeper), "the replica gives up")
		s.check(s.requests.IsNeeded(s.state(), &s.keeper) == isReplaced, "only the first loss needs another snapshot")
	}
	s.expect(s.keeper.WantAgain(s.facts(), s.end().Announced.Ref), "fetch B")
}

func TestOnlyConsecutiveMissesUnderALeaderCount(t *testing.T) {
	s := newScript(t, "aaa", 2)
	ref := s.request(1)
	s.announce(ref)
	for _, err := range []error{io.ErrUnexpectedEOF, snapshot.ErrReceiving} {
		s.miss(ref, maxMisses-1)
		s.endFetch(ref, err)
		s.expect(s.tickAfter(fetchRetry), "fetch A")
	}
	s.miss(ref, 1)
	s.isLeaderless = true
	s.miss(ref, maxMisses)
	s.check(!s.keeper.Lacks(ref.Index), "the replica still tries")
}

func TestLogComesBeforeTheSnapshotWhileTheDiskAllows(t *testing.T) {
	s := newScript(t, "aaa", 2)
	s.keeper.LogFollows(s.now)
	ref := s.request(1)
	s.expect(s.announce(ref), "")
	s.expect(s.tickAfter(logFirst), "fetch A")
	s.take(ref)
	s.keeper.LogFollows(s.now)
	s.disk = 0
	s.expect(s.announce(s.request(1)), "fetch B")
}

func TestSlowTransferIsAdoptedAfterANewerAnnouncement(t *testing.T) {
	s := newScript(t, "aaa", 2)
	ref := s.request(1)
	s.announce(ref)
	s.expect(s.announce(s.request(1)), "")
	s.take(ref)
	s.expect(s.tickAfter(fetchRetry), "fetch B")
}

func TestNeighborHasSkippedSnapshotsFetched(t *testing.T) {
	s := newScript(t, "abc", 2)
	shared, older, newer := s.holdShared(), s.request(1), s.request(1)
	s.announceAfter(shared, older)
	s.announceAfter(shared, newer)
	s.expect(s.keeper.Prefetch(s.facts(), shared), "")
	s.expect(s.keeper.Prefetch(s.facts(), older), "fetch B")
	s.take(older)
	s.expect(s.keeper.Prefetch(s.facts(), newer), "fetch C")
}
