package snapkeeper

import (
	"io"
	"testing"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/snapshot"
)

func TestNewRequestDropsThePreviousSnapshotOnASmallDisk(t *testing.T) {
	s := newScript(t, "aaa", 1)
	previous, _ := s.holdShared(), s.holdShared()
	request := s.propose(&grouppb.SnapshotRequest{Session: 1})
	s.disk = stateSize + stateSize/4
	s.expect(s.keeper.Requested(s.facts(), request, true), "")
	s.disk--
	s.expect(s.keeper.Requested(s.facts(), request, false), "")
	s.check(s.keeper.Previous() == previous, "a replayed request drops nothing")
	s.expect(s.keeper.Requested(s.facts(), request, true), "free space")
	s.check(s.keeper.Previous().Index == 0, "the previous snapshot is dropped")
}

func TestOfferIsTheOnlyTransfer(t *testing.T) {
	s := newScript(t, "aaa", 2)
	older, offered := s.request(1), s.request(1)
	s.expect(s.keeper.Offered(s.facts(), offered, s.leader.id), "fetch B")
	s.check(s.keeper.IsOffered(offered) && !s.keeper.IsIdle(), "the offer is in flight")
	s.expect(s.keeper.Offered(s.facts(), s.request(1), s.leader.id), "")
	s.expect(s.announce(older), "")
	s.keeper.Installing(offered)
	s.keeper.OfferFetched()
	s.keeper.Installed(offered)
	s.check(s.keeper.IsIdle(), "the older snapshot is no longer wanted")
}

func TestOlderSnapshotDoesNotFollowAnInstallation(t *testing.T) {
	s := newScript(t, "aaa", 2)
	older := s.request(1)
	s.announce(older)
	s.keeper.Installing(s.request(1))
	s.expect(s.endFetch(older, nil), "")
}

func TestRebuildForgetsTheAnnouncedSnapshot(t *testing.T) {
	s := newScript(t, "aab", 2)
	shared, ref := s.holdShared(), s.request(1)
	s.announceAfter(shared, ref)
	s.endFetch(ref, io.ErrUnexpectedEOF)
	s.keeper.Rebuilt()
	s.check(s.keeper.IsIdle() && !s.keeper.IsNewestOptional(), "the announcement is forgotten")
}

func TestKeeperIsRestorableOnlyFromAllThatItKnows(t *testing.T) {
	s := newScript(t, "abc", 2)
	named := [2]snapshot.Ref{s.holdShared()}
	s.check(s.keeper.IsRestorable(named), "the record suffices")
	s.check(!s.keeper.IsRestorable([2]snapshot.Ref{}), "an older record does not suffice")
	s.announceAfter(named[0], s.request(1))
	s.check(!s.keeper.IsRestorable(named), "the record lacks the skipped snapshot")
}
