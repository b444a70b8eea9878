//go:build !linux && !darwin

package bootclock

import "time"

func systemClock() func() time.Time { return time.Now }
