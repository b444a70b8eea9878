package iolock

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// RWMutex is a reader/writer lock whose waiters take turns in order, and whose readers give up when their contexts end.
// A context matters only to a reader that has to wait. Without a writer, a reader costs two atomic additions, as with
// sync.RWMutex. The zero value is unlocked. A reader must not lock it again.
type RWMutex struct {
	// state counts the readers, including those that are about to find the flag contested and step back.
	// That flag changes only under mu. It is set while a writer holds the lock, or anybody waits.
	state atomic.Int64

	mu      sync.Mutex
	writing bool
	queue   []*turn
}

const contested = 1 << 62

// turn is one waiting writer, or readers that have arrived one after another.
type turn struct {
	readers int64         // 0: a writer
	granted chan struct{} // closed: they hold the lock
}

// RLock takes the lock for reading, or returns the error of ctx.
func (m *RWMutex) RLock(ctx context.Context) (err error) {
	if m.state.Add(1) >= contested {
		err = m.awaitReadersTurn(ctx)
	}
	return err
}

// RUnlock undoes a successful RLock.
func (m *RWMutex) RUnlock() {
	if m.state.Add(-1) == contested {
		m.grant()
	}
}

// Lock takes the lock for writing.
func (m *RWMutex) Lock() {
	if t := m.takeOrQueue(0); t != nil {
		<-t.granted
	}
}

// Unlock undoes Lock.
func (m *RWMutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writing = false
	m.grantLocked()
}

// awaitReadersTurn is RLock for a reader that has counted itself, and found the lock contested.
func (m *RWMutex) awaitReadersTurn(ctx context.Context) error {
	m.RUnlock()
	t := m.takeOrQueue(1)
	if t == nil {
		return nil
	}
	select {
	case <-t.granted:
		return nil
	case <-ctx.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.Index(m.queue, t)
	if i < 0 {
		return nil // it was granted meanwhile
	}
	if t.readers--; t.readers == 0 {
		m.queue = slices.Delete(m.queue, i, i+1) // a writer holds the lock or is ahead, so nobody else may take it now
	}
	return ctx.Err()
}

// takeOrQueue takes the lock for one reader, or for a writer if readers is 0. If it cannot, it returns the turn to wait for.
func (m *RWMutex) takeOrQueue(readers int64) *turn {
	m.mu.Lock()
	defer m.mu.Unlock()
	if readers == 0 {
		m.state.Or(contested) // a reader waits only if the flag is set already
	}
	last := len(m.queue) - 1
	if last < 0 && m.takeLocked(readers) {
		return nil
	}
	if last >= 0 && readers > 0 && m.queue[last].readers > 0 {
		m.queue[last].readers += readers
		return m.queue[last]
	}
	t := &turn{readers: readers, granted: make(chan struct{})}
	m.queue = append(m.queue, t)
	return t
}

// takeLocked takes the lock for a turn, if the present holders allow that.
func (m *RWMutex) takeLocked(readers int64) bool {
	switch {
	case m.writing:
		return false
	case readers > 0:
		m.state.Add(readers)
		return true
	}
	m.writing = m.state.Load() == contested // otherwise the last reader calls grant
	return m.writing
}

func (m *RWMutex) grant() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.grantLocked()
}

// grantLocked passes the lock to the first turns, and opens the readers' fast path if no writer is left.
func (m *RWMutex) grantLocked() {
	for len(m.queue) > 0 && m.takeLocked(m.queue[0].readers) {
		close(m.queue[0].granted)
		m.queue[0] = nil
		m.queue = m.queue[1:]
	}
	if !m.writing && len(m.queue) == 0 {
		m.state.And(^contested)
	}
}
