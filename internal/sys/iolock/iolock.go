// Package iolock has the mutexes for critical sections that wait for a disk, the network or a timer.
//
// While a goroutine waits for a sync.Mutex, testing/synctest does not advance its clock. If the holder waits for
// that clock, both wait forever. Waiting for a channel has no such effect.
package iolock

import "sync/atomic"

// Mutex is a mutual exclusion lock whose waiters take turns in order. The zero value is unlocked.
type Mutex struct {
	held atomic.Pointer[chan struct{}] // capacity 1; made at the first use
}

func (m *Mutex) slot() chan struct{} {
	if m.held.Load() == nil {
		m.held.CompareAndSwap(nil, new(make(chan struct{}, 1)))
	}
	return *m.held.Load()
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() { m.slot() <- struct{}{} }

// TryLock takes the mutex if it is free.
func (m *Mutex) TryLock() bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock frees the mutex, which the caller must hold.
func (m *Mutex) Unlock() { <-m.slot() }

// Once is like sync.Once, for a function that waits.
type Once struct {
	mu   Mutex
	done atomic.Bool
}

// Do calls f unless an earlier call has. It returns when f has returned.
func (o *Once) Do(f func()) {
	if o.done.Load() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.done.Load() {
		defer o.done.Store(true)
		f()
	}
}

// OnceValue is like sync.OnceValue, for a function that waits.
func OnceValue[T any](f func() T) func() T {
	var once Once
	var value T
	return func() T {
		once.Do(func() { value = f() })
		return value
	}
}
