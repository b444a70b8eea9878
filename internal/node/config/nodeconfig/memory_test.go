package nodeconfig

import (
	"math"
	"runtime/debug"
	"testing"
)

// TestBudgetFollowsTheMemoryLimit is not parallel, since the limit is the process's.
func TestBudgetFollowsTheMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, c := range []struct{ limit, configured, want int64 }{
		{math.MaxInt64, 0, 1 << 30},
		{math.MaxInt64, 4 << 30, 4 << 30},
		{112 << 20, 0, 56 << 20},
		{112 << 20, 256 << 20, 56 << 20},
		{1 << 30, 256 << 20, 256 << 20},
		{20 << 20, 0, leastMemoryBudget},
	} {
		debug.SetMemoryLimit(c.limit)
		if got := 16 * (&Config{MemoryBytes: c.configured}).MemoryShares().Unwritten; got != c.want {
			t.Errorf("limit %d, MemoryBytes %d: the budget is %d, want %d", c.limit, c.configured, got, c.want)
		}
	}
}
