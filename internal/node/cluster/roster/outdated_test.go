package roster

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
)

// A node that has started since it was displaced may have the only confirmed copy, so a promotion must wait for it.
func TestRestartedNodeIsNotOutdated(t *testing.T) {
	node := id.Node{1}
	run := func(incarnation uint64) records {
		return records{node: {NodeID: node.String(), Incarnation: incarnation}}
	}
	all := run(3)
	if all.outdate(run(2)); all[node].Outdated {
		t.Error("the end of an earlier run has outdated the node")
	}
	if all.outdate(run(3)); !all[node].Outdated {
		t.Error("the end of its last run has not outdated the node")
	}
	if all.observe(gossip.Node{ID: node, Incarnation: 4, Alive: true}, time.Unix(1e9, 0)); all[node].Outdated {
		t.Error("the node is still outdated after its next start")
	}
}
