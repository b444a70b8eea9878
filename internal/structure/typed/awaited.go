package typed

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
)

// awaitedChanges knows by their bytes the changes whose results callers wait for. It misses none. Another
// subscriber's change with the same hash passes for one of them, which costs only a needless copy of its result.
// The zero value is empty. It is safe for concurrent use.
type awaitedChanges struct {
	total atomic.Int32 // of callers

	mu      sync.Mutex
	seed    maphash.Seed   // set before the first caller counts
	callers map[uint64]int // by the hash of their change
}

// add counts a caller until it calls done.
func (a *awaitedChanges) add(change []byte) (done func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.callers == nil {
		a.seed, a.callers = maphash.MakeSeed(), map[uint64]int{}
	}
	hash := maphash.Bytes(a.seed, change)
	a.callers[hash]++
	a.total.Add(1)
	return func() { a.remove(hash) }
}

func (a *awaitedChanges) remove(hash uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.callers[hash]--; a.callers[hash] == 0 {
		delete(a.callers, hash)
	}
	a.total.Add(-1)
}

func (a *awaitedChanges) has(change []byte) bool {
	if a.total.Load() == 0 {
		return false
	}
	hash := maphash.Bytes(a.seed, change)
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.callers[hash] > 0
}
