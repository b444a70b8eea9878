//go:build !linux

package timerres

import "time"

// Waker does nothing on this system.
type Waker struct{}

// Add does nothing.
func (*Waker) Add(time.Time) bool { return true }

// Remove does nothing.
func (*Waker) Remove(time.Time) {}

// Close does nothing.
func (*Waker) Close() {}
