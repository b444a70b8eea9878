package snapkeeper

import (
	"testing"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/snapshot"
)

// announceAfterLog writes a log, and announces an optional snapshot of 1 GiB that site a has produced.
func (s *script) announceAfterLog(shared snapshot.Ref, log int) (snapshot.Ref, []Action) {
	s.writeLog(log)
	ref := s.requestSized(gib)
	mark := &grouppb.OptionalSnapshot{DataCenter: "a", SharedIndex: shared.Index, SharedSize: shared.Size}
	return ref, s.announceWith(ref, mark)
}

func TestProducerExtendsTheSkippedLogOnlyIfTheWALHoldsItsNextPart(t *testing.T) {
	s := newScript(t, "abc", 1)
	s.holdSized(gib)
	s.walHeadroom = -1
	s.writeLog(508 * mib)
	s.store(s.requestSized(gib))
	s.expect(s.review(), "announce B as optional")
	s.write()
	s.walHeadroom = 511 * mib
	s.expect(s.review(), "announce B")
	s.walHeadroom = 513 * mib
	s.expect(s.review(), "announce B as optional")
}

func TestShortLogIgnoresTheWAL(t *testing.T) {
	s := newScript(t, "abc", 2)
	s.walHeadroom = -1
	_, actions := s.announceAfterLog(s.holdSized(gib), 508*mib)
	s.expect(actions, "watch the disk")
	s.expect(s.keeper.ShortenLog(s.facts()), "")
}

func TestFullWALEndsAnExtendedLog(t *testing.T) {
	s := newScript(t, "abc", 2)
	_, actions := s.announceAfterLog(s.holdSized(gib), 512*mib)
	s.expect(actions, "watch the WAL, watch the disk")
	s.check(s.keeper.ExtendedLog(s.state())/mib == 512, "the log is extended")
	s.expect(s.keeper.ShortenLog(s.facts()), "fetch B")
	s.check(s.keeper.ExtendedLog(s.state()) == 0, "the log is no longer extended")
}

// Only this node's WAL is full, so the producer goes on marking its snapshots as optional.
func TestReplicaWithAFullWALFetchesOnceFor512MiB(t *testing.T) {
	s := newScript(t, "abc", 2)
	shared := s.holdSized(gib)
	s.walHeadroom = -1
	ref, actions := s.announceAfterLog(shared, 512*mib)
	s.expect(actions, "fetch B")
	s.take(ref)
	_, actions = s.announceAfterLog(shared, 256*mib)
	s.expect(actions, "watch the disk")
	_, actions = s.announceAfterLog(shared, 256*mib)
	s.expect(actions, "fetch D")
}

func TestSoleHolderAsksTheVotersBeforeItShortensItsLog(t *testing.T) {
	s := newScript(t, "abc", 1)
	shared := s.holdSized(gib)
	ref, _ := s.announceAfterLog(shared, 512*mib)
	s.take(ref)
	index, actions := s.keeper.KeepLog(s.facts(), ref.Index)
	s.expect(actions, "watch the WAL, watch the disk")
	s.check(index == shared.Index, "the log after the shared snapshot stays")
	s.expect(s.keeper.ShortenLog(s.facts()), "ask the voters, trim")
	index, _ = s.keeper.KeepLog(s.facts(), ref.Index)
	s.check(index == ref.Index, "the log is dropped")
}
