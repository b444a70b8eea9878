//go:build system && race

package sim

import "testing"

// The race detector makes a run some ten times slower, and the simulation has one
// thread: a seed shows that this is so. The other tests of the tree race for real.
func defaultSeeds() uint64 { return 1 }

func skipRaced(t *testing.T) {
	t.Helper()
	t.Skip("more runs on one thread: nothing for the race detector")
}
