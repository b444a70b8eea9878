package subscription

import (
	"runtime"
	"time"
)

// The first caller of a batch stops yielding at either bound. Beside CPU-bound goroutines one yield takes a
// whole time slice.
const (
	maxYields    = 8
	maxYieldTime = time.Millisecond
)

// yieldToCallers lets other runnable callers reach the inbox before the first one wakes the replica.
//
// One commit releases many callers, but Go would run the woken worker before them, and each of their next changes
// would become an entry of its own. One yield is not enough: the scheduler resumes a goroutine that yielded after
// about 60 others.
func (s *Subscription) yieldToCallers() {
	if s.machine.callers.Load() <= 1 {
		return
	}
	callers, began := s.machine.callersAfterRelease(), s.env.Clock.Now()
	for yields, seen := 0, 1; yields < maxYields && seen < callers; yields++ {
		runtime.Gosched()
		s.mu.Lock()
		queued := len(s.inbox)
		s.mu.Unlock()
		if queued <= seen || s.env.Clock.Now().Sub(began) > maxYieldTime {
			return
		}
		seen = queued
	}
}

// callersAfterRelease waits until advance has released all callers of its entry, and then counts the callers.
func (w *applyWaiters) callersAfterRelease() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return int(w.callers.Load())
}
