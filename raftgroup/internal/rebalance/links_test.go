package rebalance

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

type poorLinks struct {
	fixture.Alone
	to []byte
}

func (p poorLinks) Delays(node id.Node) bool { return slices.Contains(p.to, node[0]) }

// withPoorLinks is the view of replica 1 of three. silent is a replica that does not answer, or 0.
func withPoorLinks(now time.Duration, silent id.Replica, to ...byte) *pass {
	g := &pass{View: View{
		Now: time.Unix(1, 0).Add(now), Self: 1, Config: &hostenv.Config{Directory: poorLinks{to: to}},
		State: &grouplog.State{Members: map[id.Replica]id.Node{1: {1}, 2: {2}, 3: {3}}},
	}}
	for r := id.Replica(1); r <= 3; r++ {
		g.Progress = append(g.Progress, Progress{Replica: r, Active: r != silent})
	}
	return g
}

func TestLeaderYieldsOnlyWhenItMayHelp(t *testing.T) {
	t.Parallel()
	var b Rebalancer
	want := func(yields bool, g *pass, when string) {
		t.Helper()
		if b.links.shouldYield(g) != yields {
			t.Errorf("%s, the leader yields: %t", when, !yields)
		}
	}
	want(false, withPoorLinks(0, 0, 2), "with one good link")
	want(false, withPoorLinks(0, 3, 2, 3), "without another majority")
	want(true, withPoorLinks(0, 0, 2, 3), "with two poor links")
	want(false, withPoorLinks(yieldTime, 0, 2, 3), "after trying in vain")
	want(true, withPoorLinks(yieldPause, 0, 2, 3), "after the pause")
	b = b.Next()
	want(true, withPoorLinks(yieldPause+time.Second, 0, 2, 3), "when the successor has lost its election")
	b.OnOtherLeader()
	b = b.Next()
	want(false, withPoorLinks(yieldPause+time.Second, 0, 2, 3), "when the lead has come back")
}
