package liveness

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// liveNodes is a directory that only lists nodes.
type liveNodes struct {
	api.Directory
	nodes []api.Node
}

func (d liveNodes) Nodes() []api.Node { return slices.Clone(d.nodes) }

// A data center that keeps failing must not add up its times between the failures.
func TestUptimeBeginsAgainAfterAnInterruption(t *testing.T) {
	t.Parallel()
	up := api.Node{ID: far, Incarnation: 1}
	for name, c := range map[string]struct {
		meanwhile []api.Node
		want      time.Duration
	}{
		"nothing happens":     {[]api.Node{up}, 3 * time.Minute},
		"another node joins":  {[]api.Node{up, {ID: near}}, 3 * time.Minute},
		"gossip loses it":     {[]api.Node{{ID: near}}, time.Minute},
		"it restarts quickly": {[]api.Node{{ID: far, Incarnation: 2}}, time.Minute},
		"it is drained":       {[]api.Node{{ID: far, Incarnation: 1, NonVoting: true, Drained: true}}, time.Minute},
		"it begins to leave":  {[]api.Node{{ID: far, Incarnation: 1, Leaving: true}}, time.Minute},
	} {
		w, now := NewWatch(func(int) bool { return false }), time.Unix(0, 0)
		if got := w.Uptime(far, now); got != 0 {
			t.Errorf("a node that was never seen is up for %v", got)
		}
		for _, nodes := range [][]api.Node{{up}, c.meanwhile, {up}} {
			for range nodesInterval {
				w.NodesChanged(liveNodes{nodes: nodes}, nil, nil, now)
			}
			now = now.Add(time.Minute)
		}
		if got := w.Uptime(far, now); got != c.want {
			t.Errorf("%s: up for %v, want %v", name, got, c.want)
		}
	}
}
