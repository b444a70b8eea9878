//go:build !linux && !darwin

package bootclock

import "time"

// New returns Go's monotonic clock.
func New() Clock { return Clock{time.Now} }
