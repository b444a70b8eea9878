package claims

import (
	"sync"

	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// waiters wakes only the goroutine whose claim has become the head, however many wait.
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
