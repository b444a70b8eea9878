package base

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/structures"
)

// A queue and a shard remember the keys that make a write safe to repeat. These values are part of their formats:
// all replicas must forget the same keys, and refuse the same writes.
const (
	// DefaultWindow is how long a key is remembered, unless the handle that wrote it has chosen a time.
	DefaultWindow = 10 * time.Minute
	// MaxRememberedKeys is the number of keys at which new ones are refused.
	MaxRememberedKeys = 1 << 20
)

// LongestDuration keeps deadlines within the range of Unix nanoseconds.
const LongestDuration = 50 * 365 * 24 * time.Hour

// CheckDuration refuses a duration below least or above LongestDuration.
func CheckDuration(what string, d, least time.Duration) error {
	if d < least || d > LongestDuration {
		return fmt.Errorf("%w: %s %s is not between %s and 50 years", structures.ErrInvalid, what, d, least)
	}
	return nil
}
