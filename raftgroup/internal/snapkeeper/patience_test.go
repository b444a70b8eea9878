package snapkeeper

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/snapshot"
)

const gib = 1024 * mib

// sizeCase is a state of some size, and the log after which a busy group requests its snapshot.
type sizeCase struct {
	size       int64
	logBefore  int
	production time.Duration
}

var sizeCases = map[string]sizeCase{
	"32 MiB":  {32 * mib, 64 * mib, 0},
	"256 MiB": {256 * mib, 512 * mib, 28 * time.Second},
	"1 GiB":   {gib, 512 * mib, 124 * time.Second},
	"20 GiB":  {20 * gib, gib, 2556 * time.Second},
}

// forSizes plays a story to replica 1 for each size. The replica holds a snapshot of that size, and the next one is due.
func forSizes(t *testing.T, sites string, story func(s *script, c sizeCase)) {
	t.Parallel()
	for name, c := range sizeCases {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, sites, 1)
			s.holdSized(c.size)
			s.writeLog(c.logBefore)
			s.check(s.state().SnapshotDue() && !s.state().MayPostponeSnapshot(c.size), "a snapshot is requested now")
			story(s, c)
		})
	}
}

// requestSized is request for a state of a size.
func (s *script) requestSized(size int64) snapshot.Ref {
	ref := s.request(1)
	ref.Size = size
	return ref
}

// holdSized is holdShared for a state of a size.
func (s *script) holdSized(size int64) snapshot.Ref {
	s.t.Helper()
	ref := s.requestSized(size)
	s.announce(ref)
	s.take(ref)
	return ref
}

func (s *script) isOverdueAfter(d time.Duration) bool {
	p := patience
	p.Extra = ExtraProducerTime(s.facts())
	return s.requests.IsOverdue(s.state(), s.now.Add(d), p)
}

func TestProducersTimeGrowsWithTheState(t *testing.T) {
	forSizes(t, "aaa", func(s *script, c sizeCase) {
		s.beginAttempt(0)
		limit := patience.Timeout + c.production
		s.check(!s.isOverdueAfter(limit-1) && s.isOverdueAfter(limit), "the producer has "+limit.String())
	})
}

func TestReasonsToEndAProducersExtraTime(t *testing.T) {
	for name, reason := range map[string]func(*script){
		"the log has half of the state's size": func(s *script) { s.write() },
		"this disk is small":                   func(s *script) { s.disk = 512 * mib },
		"a member's disk is full":              func(s *script) { s.isShort = true },
		"the session has ended":                func(s *script) { s.unsubscribe(1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, "aaa", 1)
			s.holdSized(256 * mib)
			s.beginAttempt(0)
			s.writeLog(124 * mib)
			s.check(!s.isOverdueAfter(patience.Timeout), "the producer has extra time")
			reason(s)
			s.check(s.isOverdueAfter(patience.Timeout), "the producer is overdue")
		})
	}
}
