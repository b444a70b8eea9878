package planner

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A layout has a letter for each learner, beside three voters: c is a client, s a storage node and d a drained one.
// A capital marks a node that leaves.
func TestLeavingClientsGoInOneChange(t *testing.T) {
	t.Parallel()
	for layout, want := range map[string][]uint64{
		"CcCC": {4, 6, 7},
		"SCsC": {5, 7},
		"SS":   {4},
		"DD":   {4},
	} {
		s := newScene(t, 1, 3+len(layout), 3, grouplog.Options{})
		for i, letter := range layout {
			n, kind := &s.nodes[3+i], letter|' '
			n.NonVoting, n.Drained, n.Leaving = kind != 's', kind == 'd', letter != kind
			s.on[s.next], s.busy[n.ID] = n.ID, true
			s.conf.Learners = append(s.conf.Learners, uint64(s.next))
			s.next++
		}
		var removed []uint64
		for _, c := range s.survey().Decide().Change {
			removed = append(removed, c.GetNodeId())
		}
		if !slices.Equal(removed, want) {
			t.Errorf("%s: the change removes %v, want %v", layout, removed, want)
		}
	}
}
