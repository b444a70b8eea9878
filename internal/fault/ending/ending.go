// Package ending tells the rest of the node that a subscription has begun to end. The engine raises the signal
// before any call on the subscription returns the cause, and does not wait until the subscriber has received
// its last changes. Subscription.Done closes only after that.
package ending

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Ending says why and when a subscription began to end.
type Ending struct {
	Cause error
	At    time.Time
	// Group has the incarnation that a state machine last received changes from. It is zero otherwise.
	Group id.Group
}

// Signal holds the first Ending of a subscription. The zero value is ready, and it is safe for concurrent use.
type Signal struct {
	first atomic.Pointer[Ending]

	mu      sync.Mutex // held while the watcher runs, so that no Raise returns before the watcher knows
	watcher func(Ending)
}

// Raise records an ending and calls the watcher, unless there has been an ending before.
func (s *Signal) Raise(e Ending) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.first.CompareAndSwap(nil, &e) && s.watcher != nil {
		s.watcher(e)
	}
}

// Load returns the subscription's ending, or nil while it runs. It costs one atomic load.
func (s *Signal) Load() *Ending { return s.first.Load() }

// Watch sets the subscription's one watcher, and calls it at once if the ending is known already. The watcher may
// run in a replica's step, so it must neither block nor use the subscription.
func (s *Signal) Watch(watcher func(Ending)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watcher = watcher
	if e := s.first.Load(); e != nil {
		watcher(*e)
	}
}
