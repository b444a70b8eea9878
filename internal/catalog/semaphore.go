package catalog

import (
	"context"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// semaphore lets a bounded number in at the same time. The others wait, each in the
// caller's own task, and are let in in the order in which they came. Its
// waiting goes through Tasks, which a channel of that many places could not.
type semaphore struct {
	mu    sync.Mutex
	free  int             // places; set before use
	queue []chan struct{} // closed when its owner has got a place
}

// acquire waits for a place. After nil the caller owes a release; after an error,
// that of ctx, it does not.
func (s *semaphore) acquire(ctx context.Context, t api.Tasks) error {
	s.mu.Lock()
	if s.free > 0 {
		s.free--
		s.mu.Unlock()
		return nil
	}
	turn := make(chan struct{})
	s.queue = append(s.queue, turn)
	s.mu.Unlock()
	err := t.Await(ctx, turn)
	if err == nil {
		return nil
	}
	s.mu.Lock()
	at := slices.Index(s.queue, turn)
	if at >= 0 {
		s.queue = slices.Delete(s.queue, at, at+1)
	}
	s.mu.Unlock()
	if at < 0 {
		s.release() // its turn came as it gave up
	}
	return err
}

// release gives a place to who has waited longest.
func (s *semaphore) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 0 {
		s.free++
		return
	}
	close(s.queue[0])
	s.queue = slices.Delete(s.queue, 0, 1)
}
