package snapkeeper

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/snapshot"
)

func (s *script) store(ref snapshot.Ref) []Action { return s.keeper.Made(s.facts(), Product{Ref: ref}) }

// review has the keeper decide as if only some sessions were live.
func (s *script) review(sessions ...uint64) []Action {
	var r Review
	for _, session := range sessions {
		r.Subscribers = append(r.Subscribers, Subscriber{Session: s.end().Sessions.Live[session]})
	}
	return s.keeper.Review(s.facts(), r)
}

func TestAnnouncementIsRepeatedUntilTheLogHasIt(t *testing.T) {
	s := newScript(t, "aaa", 1)
	ref := s.request(1)
	s.store(ref)
	s.expect(s.review(), "announce A")
	s.check(!s.keeper.IsReviewDue(s.now.Add(announceRetry-1)), "the proposal gets its time")
	s.check(s.keeper.IsReviewDue(s.now.Add(announceRetry)) && !s.keeper.IsIdle(), "the proposal is repeated")
	s.announce(ref)
	s.check(!s.keeper.IsReviewDue(s.now.Add(time.Hour)), "the announcement ends the retries")
}

func TestOvertakenSnapshotIsDropped(t *testing.T) {
	s := newScript(t, "aaa", 1)
	slow := s.request(1)
	s.holdShared()
	s.check(slices.Contains(s.store(slow), Action(Unpin{slow})) && s.keeper.IsIdle(), "the file is released")
}

func TestDigestsDecideAboutASnapshot(t *testing.T) {
	for digests, want := range map[string]string{"aa": "announce A", "abb": ""} {
		t.Run(digests, func(t *testing.T) {
			s := newScript(t, "aaa", 1)
			s.keeper.Made(s.facts(), Product{Ref: s.request(1), HasDigest: true})
			s.vote("a")
			s.expect(s.review(1, 2, 3), "")
			s.vote(digests)
			s.expect(s.review(1, 2, 3), want)
			s.check(s.keeper.IsIdle() == (want == ""), "only an outvoted snapshot is dropped")
		})
	}
}

func TestSnapshotAwaitsNoDigestFromALostSite(t *testing.T) {
	s := newScript(t, "abb", 1)
	s.announceAfter(snapshot.Ref{}, s.request(2))
	s.keeper.Made(s.facts(), Product{Ref: s.request(1), HasDigest: true})
	s.vote("a")
	s.nodes[1].up = false
	s.expect(s.review(1, 2, 3), "")
	s.nodes[2].up = false
	s.expect(s.review(1, 2, 3), "announce B")
}

func TestAccusedSnapshotNeedsItsDigest(t *testing.T) {
	s := newScript(t, "aaa", 1)
	slow := s.request(1)
	s.store(s.request(1))
	actions := s.keeper.Made(s.facts(), Product{Ref: slow, IsAccused: true})
	s.check(slices.Contains(actions, Action(Unpin{slow})), "its file is released")
	s.expect(s.review(), "announce B")

	compared := s.request(1)
	s.keeper.Made(s.facts(), Product{Ref: compared, IsAccused: true, HasDigest: true})
	s.check(s.keeper.Unannounced() == compared, "the votes decide on a snapshot that has a digest")
}
