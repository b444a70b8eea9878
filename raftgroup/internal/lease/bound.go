package lease

import "time"

// Bound is an upper bound on how long an owner relies on a lease after its last renewal.
func Bound(ttl time.Duration) time.Duration { return ttl + ttl/4 + time.Second }
