package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// Node 2 runs the oldest build that may join, and nobody knows the level of node 3.
func TestOnlyALevelThatAPeerMayLackIsSurveyed(t *testing.T) {
	t.Parallel()
	const next = grouplog.MinPeerLevel + 1
	levels := map[int]grouplog.Level{1: next, 2: grouplog.MinPeerLevel}
	s := newScene(t, layout{sites: "aaa", tune: func(c *hostenv.Config) {
		c.FeatureLevel = func(node id.Node) (uint32, bool) {
			level, known := levels[int(nodeNumber(node))]
			return uint32(level), known
		}
	}})
	raise := func(want grouplog.Level) (blocked *api.UpgradeError) {
		s.must(s.inStep(s.node(1), func(g *Replica) { blocked = new(levelRequest).raise(g, want) }))
		return blocked
	}
	names := func(n int) []string { return []string{s.node(n).id.String()} }
	if b := raise(next); b == nil || !slices.Equal(b.Nodes, names(2)) || !slices.Equal(b.Unknown, names(3)) {
		t.Errorf("the next level is blocked by %v, want node 2 as older and node 3 as unknown", b)
	}
	nodes := []api.Node{{ID: s.node(1).id}, {ID: s.node(2).id}}
	if got := eligibleNodes(s.replica(1).host.Env, next, nodes); got[0].NonVoting || !got[1].NonVoting {
		t.Errorf("placement gets %+v, want it to pass over node 2", got)
	}

	levels[2] = grouplog.LevelBase // as a roster records a node that has been down for long
	s.await(5*time.Second, "the raise", func() bool {
		if b := raise(grouplog.MinPeerLevel); b != nil {
			t.Fatal(b)
		}
		return s.status(3).FeatureLevel == uint32(grouplog.MinPeerLevel)
	})
}
