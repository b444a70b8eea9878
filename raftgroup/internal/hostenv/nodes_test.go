package hostenv

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// TestNearestHoldersFirst: of the holders far away, those with short round
// trips are asked first, and those that nobody has measured last.
func TestNearestHoldersFirst(t *testing.T) {
	t.Parallel()
	a, b, c, d := id.Node{1}, id.Node{2}, id.Node{3}, id.Node{4}
	away := map[id.Node]time.Duration{a: 90 * time.Millisecond, c: 30 * time.Millisecond}
	h := &Env{}
	if got := h.nearestFirst([]id.Node{a, b, c}); !slices.Equal(got, []id.Node{a, b, c}) {
		t.Errorf("without round trips: %v", got)
	}
	h.RTT = func(n id.Node) (time.Duration, bool) {
		rtt, ok := away[n]
		return rtt, ok
	}
	if got := h.nearestFirst([]id.Node{d, a, b, c}); !slices.Equal(got, []id.Node{c, a, d, b}) {
		t.Errorf("order %v", got)
	}
}
