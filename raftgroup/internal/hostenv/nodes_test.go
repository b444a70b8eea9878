package hostenv

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// listing is a directory with these live nodes, and no replicas.
type listing struct {
	api.Directory
	nodes []api.Node
}

func (l listing) Nodes() []api.Node            { return slices.Clone(l.nodes) }
func (listing) Holders(id.Structure) []id.Node { return nil }

func TestNodeThatDialsOutIsNoDelegateAndTheLastSource(t *testing.T) {
	t.Parallel()
	outside, pod, otherPod, distant := id.Node{1}, id.Node{2}, id.Node{3}, id.Node{4}
	nodes := []api.Node{
		{ID: outside, DataCenter: "shop", NonVoting: true, DialsOut: true},
		{ID: pod, DataCenter: "shop", NonVoting: true}, {ID: otherPod, DataCenter: "shop", NonVoting: true}, {ID: distant, DataCenter: "dc1"},
	}
	members := []id.Node{outside, pod, otherPod, distant}
	for self, want := range map[id.Node]struct {
		delegate id.Node
		sources  []id.Node
	}{
		otherPod: {pod, []id.Node{pod, distant, outside}},
		outside:  {id.Node{}, []id.Node{distant, pod, otherPod}},
	} {
		e := &Env{}
		e.Node, e.Directory, e.Clock = self, listing{nodes: nodes}, election{}
		if got, _ := e.Delegate(distant, members); got != want.delegate {
			t.Errorf("the delegate of %v is %v", self, got)
		}
		if got := e.Sources(id.Structure{}, distant, members); !slices.Equal(got, want.sources) {
			t.Errorf("the sources of %v are %v", self, got)
		}
	}
}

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
