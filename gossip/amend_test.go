package gossip

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
)

// Enough replicas are removed for a new generation to begin.
func TestAmendEqualsPublish(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	amended, published := newDirectory(testNode(1), 1, defaultLimits), newDirectory(testNode(1), 1, defaultLimits)
	all := make(map[id.Group]Replica)
	for step := range minTombstones / 2 {
		var hosted []Replica
		var gone []id.Group
		for n := 4 * step; n < 4*step+12; n++ {
			r := Replica{Group: testGroup(n), ID: 1, Role: uint8(random.IntN(2))}
			if n < 4*step+4 || random.IntN(3) == 0 {
				gone = append(gone, r.Group)
				delete(all, r.Group)
			} else {
				hosted, all[r.Group] = append(hosted, r), r
			}
		}
		from, to, whole, err := amended.amend(hosted, gone)
		wantFrom, wantTo, wantWhole, wantErr := published.publish(slices.Collect(maps.Values(all)))
		if err != nil || wantErr != nil || from != wantFrom || to != wantTo || whole != wantWhole {
			t.Fatalf("step %d: (%d, %d] %t %v, want (%d, %d] %t %v", step, from, to, whole, err, wantFrom, wantTo, wantWhole, wantErr)
		}
		if l := amended.own.current; l.live != len(all) || l.countLive() != len(all) {
			t.Fatalf("step %d: %d replicas are listed and %d counted, want %d", step, l.countLive(), l.live, len(all))
		}
	}
	if l := amended.own.current; l.generation == 0 || !maps.Equal(l.entries, published.own.current.entries) {
		t.Errorf("the lists differ, or generation %d is the first", l.generation)
	}
	checkIndex(t, amended)
}
