package copycat

import (
	"cmp"
	"math"
)

// Below the minimum, the WAL's write buffers and the cold store would not fit into the remainder.
const minMemoryBytes, defaultMemoryBytes = 256 << 20, 1 << 30

// memoryShares divides Config.MemoryBytes. The remainder covers encoded copies of pending proposals,
// write buffers and the cold store.
type memoryShares struct {
	pending, unsent, undelivered, cache int64
	unwritten                           int64 // the engine admits up to four times as much
}

func (c *Config) memoryShares() memoryShares {
	total := cmp.Or(c.MemoryBytes, max(defaultMemoryBytes, 16*min(c.WindowBytes, math.MaxInt64/16)))
	return memoryShares{
		pending: total / 8, unsent: total / 8, undelivered: total / 8,
		cache: min(total/16, 32<<20), unwritten: total / 16,
	}
}
