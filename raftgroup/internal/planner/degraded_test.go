package planner

import (
	"testing"

	"github.com/copycat-replication/copycat/id"
)

func TestPlacementMovesNoLeaderToADegradedNode(t *testing.T) {
	for name, c := range map[string]struct {
		rule   func(*View)
		mustGo bool
	}{
		"preferred data center": {rule: func(v *View) {
			v.Nodes[0].DataCenter, v.Nodes[2].DataCenter, v.Nodes = "a", "b", v.Nodes[:3]
			v.Options.PreferredDataCenter, v.LeadElsewhereLong = "dc", true
		}},
		"balancing": {rule: func(v *View) { v.Move = Move{From: sceneNode(1), To: sceneNode(2)} }},
		"better spread": {rule: func(v *View) {
			v.Nodes[1].DataCenter, v.Nodes[3].DataCenter, v.MayMove = "a", "b", true
			v.Nodes[0].Capacity, v.Nodes[2].Capacity = 1, 1<<20 // the plan keeps node 3
		}},
		"leaving": {rule: func(v *View) { v.Nodes[0].Leaving = true }, mustGo: true},
	} {
		// Replica 2 is the only one that could take over at once.
		decide := func(degraded ...id.Node) id.Replica {
			v := movingView(t)
			v.Move, v.Degraded, v.CaughtUp[3] = Move{}, degraded, false
			c.rule(v)
			return v.Decide().Transfer
		}
		if to := decide(); to != 2 {
			t.Errorf("%s: with good links, the lead goes to %d", name, to)
		}
		if to := decide(sceneNode(2)); to != 0 {
			t.Errorf("%s: the lead goes to %d although node 2 is degraded", name, to)
		}
		if to := decide(sceneNode(2), sceneNode(3)); (to == 2) != c.mustGo {
			t.Errorf("%s: without a healthy voter, the lead goes to %d", name, to)
		}
	}
}
