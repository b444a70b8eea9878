package snapkeeper

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/snapshot"
)

func (s *script) store(ref snapshot.Ref) []Action { return s.keeper.Made(s.facts(), Product{Ref: ref}) }

// storeEmpty stores an empty snapshot, whose producer has seen that the snapshot at an index was empty too.
func (s *script) storeEmpty(ref snapshot.Ref, last uint64) []Action {
	ref.Size = 100
	return s.keeper.Made(s.facts(), Product{Ref: ref, EmptyAfter: &LastSnapshot{Index: last, IsEmpty: true}})
}

// review has the keeper decide as if only some sessions were live.
func (s *script) review(sessions ...uint64) []Action {
	r := Review{Empties: &s.empties}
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

// A stub provider and a real copy share a node.
func TestEmptySnapshotDoesNotDisplaceATrustedOne(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.store(s.request(1))
	empty := s.request(s.subscribe(1))
	actions := s.keeper.Made(s.facts(), Product{Ref: empty, EmptyAfter: &LastSnapshot{IsEmpty: true}})
	s.check(slices.Equal(actions, []Action{Unpin{empty}}), "only the empty file is released")
	s.expect(s.review(), "announce A")
}

func TestOnlyATrustedSnapshotDisplacesANewerEmptyOne(t *testing.T) {
	s := newScript(t, "aaa", 1)
	older := s.request(1)
	s.storeEmpty(s.request(1), 0)
	s.storeEmpty(older, 0)
	s.expect(s.review(), "announce B as empty")
	s.store(older)
	s.expect(s.review(), "announce A")
}

// The producer has seen that A was empty. It has not seen C, which may hold the state of an absent subscriber.
func TestOutdatedWasEmptyIsNotBelieved(t *testing.T) {
	s := newScript(t, "aaa", 1)
	seen := s.holdShared()
	s.storeEmpty(s.request(1), seen.Index)
	s.expect(s.review(), "announce B as empty")
	s.announce(s.request(2))
	s.storeEmpty(s.request(1), seen.Index)
	s.expect(s.review(), "")
	s.check(s.keeper.IsHoldingBack(), "the empty snapshot is held back")
}

func TestEmptySnapshotStopsWaitingForAbsentSubscribers(t *testing.T) {
	for name, end := range map[string]func(*script, *Review){
		"after an hour":       func(s *script, _ *Review) { s.wait(time.Hour) },
		"after 512 MiB":       func(s *script, _ *Review) { s.write() },
		"on a short disk":     func(s *script, _ *Review) { s.disk = emptyWaitSpace - 1 },
		"on a full disk":      func(s *script, _ *Review) { s.isDiskFull = true },
		"for a key rotation":  func(s *script, _ *Review) { s.isRotating = true },
		"for a mass deletion": func(_ *script, r *Review) { r.ReportsSize = true },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "aaa", 1)
			last, review := s.holdShared(), Review{Empties: &s.empties}
			s.writeLog(64 * mib)
			s.keeper.Made(s.facts(), Product{Ref: s.request(1), EmptyAfter: &LastSnapshot{Index: last.Index}})
			s.writeLog(444 * mib)
			s.expect(s.keeper.Review(s.facts(), review), "")
			end(s, &review)
			s.expect(s.keeper.Review(s.facts(), review), "announce B as empty")
		})
	}
}

func TestEmptyResultIsPassedToTheLastProducerAndThenPolled(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.announce(s.request(3))
	s.storeEmpty(s.request(1), 0)
	actions := s.review(1, 2, 3)
	s.expect(actions, "ask 3")
	s.check(!s.keeper.IsHoldingBack(), "a question is in flight")
	s.proposeAll(actions)
	s.expect(s.review(1, 2, 3), "")
	s.check(s.keeper.Unannounced().Index == 0, "the superseded snapshot is dropped")
	s.storeEmpty(s.request(1), 0)
	s.expect(s.review(1, 2, 3), "ask 1 and all others")
}

func TestEmptySnapshotNeedsNoAnswerFromProxiesOrOutvotedCopies(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.writeEmptyChanges(1)
	s.vote("aab")
	proxy := s.openProxy(2)
	s.storeEmpty(s.request(1), 0)
	s.answerEmpty(2)
	s.expect(s.review(1, 2, 3, proxy), "announce A as empty")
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
