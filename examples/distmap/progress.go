package main

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat"
)

// Ended is closed when the subscription has ended, for example because an operator has deleted the map.
func (m *Map) Ended() <-chan struct{} { return m.ch.Done() }

// Received returns how many snapshots this copy has loaded, and how many changes it has applied.
func (m *Map) Received() (snapshots, changes int) {
	return int(m.snapshots.Load()), int(m.changes.Load())
}

// WaitFor returns when this copy satisfies a condition, or with an error when ctx or the subscription ends first.
func (m *Map) WaitFor(ctx context.Context, condition func(map[string]string) bool) error {
	for poll := time.Tick(20 * time.Millisecond); ; {
		if data, err := m.All(); err == nil && condition(data) {
			return nil
		}
		select {
		case <-poll:
		case <-m.Ended():
			return copycat.ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
