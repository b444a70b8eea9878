package peers

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
)

func TestRelaysCoverEachDataCenterFirst(t *testing.T) {
	t.Parallel()
	var nodes []gossip.Node
	for i, center := range []string{"a", "a", "a", "b", "b", "c", "c"} {
		nodes = append(nodes, gossip.Node{ID: id.Node{byte(i)}, DataCenter: center})
	}
	if got, want := relaysAmong(nodes, id.Node{3}), []id.Node{{0}, {4}, {5}, {1}, {6}, {2}}; !slices.Equal(got, want) {
		t.Errorf("relays %v, want %v", got, want)
	}
}

func TestFirstRelayBetweenTwoSitesIsInAThird(t *testing.T) {
	t.Parallel()
	for there, want := range map[string]string{"a": "abc", "b": "cab", "c": "bac"} {
		nodes := []gossip.Node{{DataCenter: "a"}, {DataCenter: "b"}, {DataCenter: "c"}}
		preferThirdSites(nodes, "a", there)
		if got := nodes[0].DataCenter + nodes[1].DataCenter + nodes[2].DataCenter; got != want {
			t.Errorf("from a to %s, the relays are in %q, want %q", there, got, want)
		}
	}
}
