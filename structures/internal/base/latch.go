package base

import "sync"

// latch starts a goroutine once it has been both armed and fired, in either order. A stack is the largest
// cost of an idle handle, so goroutines that most handles never need start late.
type latch struct {
	mu    sync.Mutex
	fired bool
	run   func()
}

// arm must be called at most once.
func (l *latch) arm(run func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.run = run; l.fired {
		go run()
	}
}

func (l *latch) fire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.fired && l.run != nil {
		go l.run()
	}
	l.fired = true
}

// ErrorsPending tells the replica that its subscription's error channel is about to have an error, or to close.
func (r *Replica) ErrorsPending() { r.supervision.fire() }
