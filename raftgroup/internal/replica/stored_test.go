package replica

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// Release 0.8 has left the mark on replicas of structures that nobody had opened. Their groups send no more appends.
func TestReplicaOfAnIdleGroupLearnsThatItIsCurrent(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aab", tune: func(c *hostenv.Config) { c.QuietAfter = 5 * time.Second }})
	s.must(s.inStep(s.node(3), func(g *Replica) { g.record.NeverCurrent, g.firstCatchUp = true, firstCatchUp{} }))
	s.await(time.Minute, "the group quiesces", func() bool { return s.status(1).Quiet && s.status(3).Quiet })
	if s.replica(3).record.NeverCurrent {
		t.Error("the replica still counts as a first copy")
	}
}
