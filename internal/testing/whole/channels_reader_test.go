package whole

import (
	"sync"

	"github.com/copycat-replication/copycat/internal/testing/history"
)

// readCommits is the program's loop. With a worker queue it loads a snapshot itself, so a nil that came too early
// would overtake the queue.
func (s *channels) readCommits(c *client) {
	queue := make(chan []byte, 64)
	var working sync.WaitGroup
	defer working.Wait()
	defer close(queue)
	if s.kind == queuedReader {
		working.Go(func() {
			for change := range queue {
				c.pause(0, 2*ms)
				s.apply(c, change)
			}
		})
	}
	for change := range s.commits {
		if change == nil {
			s.expectConfirmed(c, "a nil arrives")
		}
		s.unconfirmed.Add(1)
		switch {
		case s.kind == nilWriter:
			c.violated("delivery without a provider", "%d bytes", len(change))
		case change == nil:
			s.load(c)
		case s.kind == queuedReader:
			queue <- change
		default:
			s.apply(c, change)
		}
	}
}

func (s *channels) apply(c *client, change []byte) {
	defer s.confirm()
	p, err := history.ParsePayload(change)
	startsFlood := p.Op == history.OpNone && p.ID.Seq == 1
	wantsPause := startsFlood && c.r.IntN(2) == 0 || p.Op != history.OpNone && c.r.IntN(200) == 0
	if wantsPause && c.on["pauses"] && !c.calm.Load() {
		c.logf("%s pauses", c.name)
		c.pause(second, 25*second)
	}
	if s.kind.hasCopy() {
		_, _ = s.Deliver(change, 0) // the journal records a malformed one
	}
	if err == nil && p.ID.Writer == s.Subscriber().Writer() {
		s.returned.Store(true)
		s.running.Store(true)
	}
}

func (s *channels) load(c *client) {
	defer s.confirm()
	snapshot, err := s.snapshot()
	if err != nil && s.handle != nil && !over(s.handle) {
		c.violated("nil without a snapshot", "%v", err)
	}
	if err != nil || !s.kind.hasCopy() {
		return
	}
	before, _ := s.Len()
	_ = s.Load(snapshot) // the journal records a malformed one
	after, _ := s.Len()
	if c.on["flood"] && s.running.Load() && after > before {
		c.violated("skipped changes", "a snapshot has replaced changes %d to %d", before+1, after)
	}
}

func (s *channels) confirm() {
	s.unconfirmed.Add(-1)
	if s.handle != nil {
		s.handle.Applied()
	}
}

func (s *channels) expectConfirmed(c *client, event string) {
	if n := s.unconfirmed.Load(); n > 0 {
		c.violated("unconfirmed changes", "%s while %s has %d", event, s.Subscriber(), n)
	}
}
