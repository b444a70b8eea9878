// Package bootclock reads a monotonic clock that keeps running while the machine is suspended. Go's own
// monotonic clock stops then on Linux and macOS.
package bootclock

import "time"

// Clock tells a time whose differences include suspend. The time itself means nothing.
type Clock struct{ now func() time.Time }

// Now reads the clock.
func (c Clock) Now() time.Time { return c.now() }
