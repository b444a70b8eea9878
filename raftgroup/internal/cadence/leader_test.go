package cadence

import (
	"testing"
	"time"
)

// A learner, and one voter of five however often, are no majority.
func TestPausesNeedAMajority(t *testing.T) {
	t.Parallel()
	var p pauses
	for _, from := range []uint64{9, 2, 2, 9, 3} {
		if p.noteHeard(from, []uint64{1, 2, 3, 4, 5}, time.Unix(1, 0)); p.quorumAt.IsZero() == (from == 3) {
			t.Fatalf("after replica %d a majority was heard at %v", from, p.quorumAt)
		}
	}
}
