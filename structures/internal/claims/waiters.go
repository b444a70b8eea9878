package claims

import (
	"sync"

	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// waiters wakes only the goroutine whose claim was granted, however many wait.
type waiters struct {
	mu    sync.Mutex
	turns map[lease.ID]chan struct{}
}

// add returns a channel that wake closes.
func (w *waiters) add(id lease.ID) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.turns == nil {
		w.turns = make(map[lease.ID]chan struct{})
	}
	w.turns[id] = make(chan struct{})
	return w.turns[id]
}

// wake signals and forgets the claim's waiter, if it has one here.
func (w *waiters) wake(id lease.ID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if turn, ok := w.turns[id]; ok {
		close(turn)
		delete(w.turns, id)
	}
}

// wakeIf is wake for every waiter whose claim is granted.
func (w *waiters) wakeIf(granted func(lease.ID) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, turn := range w.turns {
		if granted(id) {
			close(turn)
			delete(w.turns, id)
		}
	}
}
