package replica

import (
	"context"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// pendingRead is a ReadIndex request that may not have ended.
type pendingRead struct {
	point subscription.ReadPoint
	err   error
	ended *bool
}

func (s *scene) beginRead(n int) *pendingRead {
	r := new(pendingRead)
	r.ended = s.call(n, func(ctx context.Context) error {
		r.point, r.err = s.replica(n).Source().ReadIndex(ctx)
		return nil
	})
	return r
}

// The follower has committed the change by a hint. The leader has yet to hear of that.
func TestReadBesideAWriteDoesNotWaitForTheLeadersCommit(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abc"})
	s.holdOnly(link{kind: "answers"})
	s.write(1, "new")
	s.expect(1, "first")
	s.expect(2, "first new")
	if r := s.beginRead(2); !*r.ended || r.err != nil || r.point.Index != s.replica(2).Source().Applied() {
		t.Errorf("ended: %t, with %+v and the error %v", *r.ended, r.point, r.err)
	}
}

func TestReadEndsWhenItsHintedEntryArrives(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abc"})
	s.holdOnly(link{kind: "appends"})
	s.write(1, "new")
	r := s.beginRead(2)
	if *r.ended {
		t.Fatalf("the read has ended with %+v, which is not committed", r.point)
	}
	s.holdOnly(link{kind: "answers"})
	if !*r.ended || r.err != nil || r.point.Index != s.replica(2).Source().Applied() {
		t.Errorf("ended: %t, with %+v and the error %v", *r.ended, r.point, r.err)
	}
}

// A follower that lags by more than hintedWait gets a committed index, and no error.
func TestReadAsksAgainForACommittedIndex(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abc"})
	s.holdOnly(link{kind: "appends"})
	s.write(1, "new")
	hinted, r := s.replica(1).Source().Applied()+1, s.beginRead(2)
	s.write(1, "later")
	s.holdOnly(link{to: 2, kind: "appends"}, link{kind: "answers"})
	if s.pass(hintedWait + 2*sceneTick); *r.ended {
		t.Fatalf("the read has ended with %+v and the error %v, before the leader has committed", r.point, r.err)
	}
	s.holdOnly(link{to: 2, kind: "appends"})
	if !*r.ended || r.err != nil || r.point.Index != hinted {
		t.Errorf("ended: %t, with %+v and the error %v; want index %d", *r.ended, r.point, r.err, hinted)
	}
}

// The leader dies with entries that nobody else has. A reader that waited for their index would wait until others write.
func TestReadNeverReturnsAHintedIndexThatIsLost(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abc"})
	s.holdOnly(link{kind: "appends"})
	s.write(1, "a", "b", "c")
	r := s.beginRead(2)
	s.isolate(1)
	s.loseHeld()
	s.holdOnly()
	s.elect(3, 2)
	s.await(time.Minute, "the end of the read", func() bool { return *r.ended })
	if applied := s.replica(2).Source().Applied(); r.err == nil && r.point.Index > applied {
		t.Errorf("the read waits for index %d, and the log ends at %d", r.point.Index, applied)
	}
}
