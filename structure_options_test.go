package copycat

import (
	"testing"
	"time"
)

func TestOptionsHas(t *testing.T) {
	have := Options{Voters: 5, PinnedDataCenters: []string{"a", "b"}, PreferredDataCenter: "a", VoterDataCenters: []string{"a", "b"}}
	for i, c := range []struct {
		opts []AllocationOption
		has  bool
	}{
		{nil, true},
		{[]AllocationOption{WithVoters(5), WithPreferredDataCenter("A"), WithPinnedDataCenters("B", "a"), WithReadDelay(0)}, true},
		{[]AllocationOption{WithVoters(3)}, false},
		{[]AllocationOption{WithVoters(4)}, false},
		{[]AllocationOption{nil}, false},
		{[]AllocationOption{WithVoters(5), WithReadDelay(time.Second)}, false},
		{[]AllocationOption{WithPinnedDataCenters()}, false},
		{[]AllocationOption{WithVoterDataCenters("b", "a")}, false},
	} {
		if got := have.Has(c.opts...); got != c.has {
			t.Errorf("case %d: Has reports %t", i, got)
		}
	}
}
