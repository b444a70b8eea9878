package replica

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// TestToldMembership: a follower has one entry that it does not know to be committed, and is told of one with its index.
func TestToldMembership(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change             func(*wire.ToldMembership)
		commits, laterTerm bool
	}{
		"that entry":          {func(*wire.ToldMembership) {}, true, false},
		"from a later term":   {func(m *wire.ToldMembership) { m.Term++ }, true, true},
		"another entry":       {func(m *wire.ToldMembership) { m.Term++; *m.Applied.Term++ }, false, true},
		"beyond its log":      {func(m *wire.ToldMembership) { *m.Applied.Index++ }, false, false},
		"the same membership": {func(m *wire.ToldMembership) { m.Term++; m.Applied.ConfState.Voters = []uint64{1, 2, 3} }, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := hostileStage(t, 3)
			s.cuts = []link{{to: 1}} // the leader hears no answer
			if err := s.inStep(s.nodes[0], func(g *Replica) { _ = g.rn.Propose(nil) }); err != nil {
				t.Fatal(err)
			}
			s.settle()
			g := s.replicaOf(s.nodes[1])
			term, last := g.rn.term(), g.lastIndex
			told := wire.ToldMembership{Term: term, Applied: &raftpb.SnapshotMetadata{Index: fixture.U64(last), Term: fixture.U64(term), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2}}}}
			c.change(&told)
			if err := s.inStep(s.nodes[1], toldMembership(told).handle); err != nil {
				t.Fatal(err)
			}
			s.settle()
			if g.health.HasFailed() || (g.state.Index == last) != c.commits || (g.rn.term() > term) != c.laterTerm {
				t.Errorf("%d of %d entries are applied, in term %d after %d: %v", g.state.Index, last, g.rn.term(), term, g.health.Err())
			}
		})
	}
}
