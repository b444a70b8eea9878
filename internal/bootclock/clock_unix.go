//go:build linux || darwin

package bootclock

import (
	"time"

	"golang.org/x/sys/unix"
)

// New returns the system's clock that counts suspend, or Go's if the system refuses to read that.
func New() Clock {
	if unix.ClockGettime(clockID, new(unix.Timespec)) != nil {
		return Clock{time.Now}
	}
	return Clock{func() time.Time {
		var ts unix.Timespec
		_ = unix.ClockGettime(clockID, &ts) // it fails only for an unknown clock
		return time.Unix(ts.Unix())
	}}
}
