package iolock

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// writeLock is Lock with the signature of RLock.
func writeLock(m *RWMutex) func(context.Context) error {
	return func(context.Context) error { m.Lock(); return nil }
}

func TestReadersEndWithTheirContexts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m RWMutex
		m.Lock()
		if err := m.RLock(within(t, time.Second)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("beside a writer: %v", err)
		}
		m.Unlock()
		if err := m.RLock(within(t, 0)); err != nil {
			t.Fatalf("a reader that need not wait: %v", err)
		}

		go func() {
			m.Lock()
			defer m.Unlock()
		}()
		synctest.Wait()
		patient := make(chan error, 1)
		go func() { patient <- m.RLock(t.Context()) }()
		if err := m.RLock(within(t, time.Second)); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("behind a waiting writer: %v", err)
		}
		m.RUnlock()
		if err := <-patient; err != nil || m.state.Load() != 1 {
			t.Errorf("the other reader of that turn has %v, and the state is %#x", err, m.state.Load())
		}
	})
}

func TestWaitersTakeTurnsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m RWMutex
		var all sync.WaitGroup
		m.Lock()
		began, waited := time.Now(), make([]time.Duration, 5)
		for i, kind := range "rrwrw" {
			lock, unlock := m.RLock, m.RUnlock
			if kind == 'w' {
				lock, unlock = writeLock(&m), m.Unlock
			}
			all.Go(func() {
				if lock(t.Context()) == nil {
					defer unlock()
					waited[i] = time.Since(began)
					time.Sleep(time.Nanosecond)
				}
			})
			synctest.Wait()
		}
		m.Unlock()
		if all.Wait(); !slices.Equal(waited, []time.Duration{0, 0, 1, 2, 3}) {
			t.Errorf("they got the lock after %v", waited)
		}
	})
}

func TestWritersExcludeEverybodyWhileReadersGiveUp(t *testing.T) {
	var m RWMutex
	var readers, writers atomic.Int32
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	var all sync.WaitGroup
	for worker := range 8 {
		lock, unlock, holders := m.RLock, m.RUnlock, &readers
		if worker < 3 {
			lock, unlock, holders = writeLock(&m), m.Unlock, &writers
		}
		all.Go(func() {
			for i := range 2000 {
				if lock([]context.Context{t.Context(), ended}[i%2]) != nil {
					continue
				}
				holders.Add(1)
				runtime.Gosched()
				if w := writers.Load(); w > 1 || w == 1 && readers.Load() > 0 {
					t.Error("a writer is not alone")
				}
				holders.Add(-1)
				unlock()
			}
		})
	}
	if all.Wait(); m.state.Load() != 0 || len(m.queue) > 0 {
		t.Errorf("in the end the state is %#x, and %d turns wait", m.state.Load(), len(m.queue))
	}
}
