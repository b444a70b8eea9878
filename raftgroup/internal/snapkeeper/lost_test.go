package snapkeeper

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
)

func TestCorruptHeldSnapshotIsNeverGivenUp(t *testing.T) {
	s := newScript(t, "aaa", 2)
	previous, held := s.holdShared(), s.holdShared()
	s.expect(s.keeper.Corrupt(s.facts(), previous, io.ErrUnexpectedEOF), "")
	s.expect(s.keeper.Corrupt(s.facts(), held, io.ErrUnexpectedEOF), "fetch B")
	s.miss(held, 2*maxMisses)
	s.check(s.keeper.IsHeldMissing() && errors.Is(s.keeper.FetchError(), api.ErrSnapshotLost), "the loss is reported")
	s.expect(s.endFetch(held, nil), "")
	s.check(s.keeper.IsIdle() && s.keeper.FetchError() == nil, "the file is repaired")
}

func TestSkippedSnapshotReplacesALostOne(t *testing.T) {
	s := newScript(t, "abc", 2)
	held := s.holdShared()
	s.announceAfter(held, s.request(1))
	s.expect(s.keeper.Missing(s.facts(), held), "fetch A")
	s.expect(s.endFetch(held, snapfiles.ErrNothingCame), "want another, fetch B")
}

func TestReplicaThatCannotStartSearches(t *testing.T) {
	s := newScript(t, "aaa", 2)
	ref := s.request(1)
	s.expect(s.keeper.FetchToStart(ref), "fetch A")
	s.expect(s.keeper.StartFetched(s.now, ref, snapfiles.ErrNothingCame), "search")
	s.check(!s.keeper.MayFetch(s.now.Add(time.Hour)), "no fetch runs beside the search")
	s.keeper.SearchEnded(s.now)
	s.check(s.keeper.MayFetch(s.now.Add(fetchRetry)), "the replica tries again")
}

func TestSpareGoesToAnotherSiteIfOneIsLive(t *testing.T) {
	s := newScript(t, "aab", 1)
	shared, ref := s.holdShared(), s.request(1)
	s.announceAfter(shared, ref)
	s.take(ref)
	s.expect(s.keeper.CheckSpare(s.facts(), shared.Index+1), "")
	s.expect(s.keeper.CheckSpare(s.facts(), ref.Index+1), "ensure a spare on 3")
	s.keeper.SpareMissing(s.now)
	s.expect(s.keeper.CheckSpare(s.facts(), ref.Index+1), "")
	s.wait(spareRetry)
	s.expect(s.keeper.CheckSpare(s.facts(), ref.Index+1), "ensure a spare on 3")
	s.nodes[2].up = false
	s.expect(s.keeper.CheckSpare(s.facts(), ref.Index+1), "ensure a spare on 2")
}
