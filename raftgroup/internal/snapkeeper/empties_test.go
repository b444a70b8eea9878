package snapkeeper

import (
	"errors"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
)

func TestEmptySnapshotWaitsAfterTheExitOfACopyButNotOfAProxy(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.empties.SessionEnded(s.unsubscribe(s.openProxy(2)), s.now)
	s.storeEmpty(s.request(1), 0)
	s.expect(s.review(), "announce A as empty")
	s.empties.SessionEnded(s.unsubscribe(2), s.now)
	s.expect(s.review(), "")
}

func TestStubIsReportedAndNotAskedFirstAgain(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.request(1)
	s.answerEmpty(1)
	s.announce(s.request(2))
	stubs := s.empties.Announced(&s.log[s.end().Index].outcome, 0)
	s.check(slices.Equal(stubs, []id.Node{s.id}), "the stub's node is reported")
	producer, _ := ChooseProducer(s.state(), s.id, s.candidates(), Turn{})
	s.check(producer == 2, "a session with state is asked first")
}

func TestStatusSaysWhyTheLogIsLong(t *testing.T) {
	s := newScript(t, "aaa", 1)
	s.request(1)
	s.answerEmpty(1)
	s.check(s.empties.WhyUncompacted(s.state(), s.refusals) == nil, "a short log needs no reason")
	s.writeLog(512 * mib)
	s.check(errors.Is(s.empties.WhyUncompacted(s.state(), s.refusals), errHeldBack), "the reason is the empty snapshot")
	for session := range uint64(3) {
		s.unsubscribe(session + 1)
	}
	s.check(errors.Is(s.empties.WhyUncompacted(s.state(), s.refusals), errNoProducer), "the reason is that nobody subscribes")
}
