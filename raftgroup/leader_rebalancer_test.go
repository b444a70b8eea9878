package raftgroup

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
)

// joining is a directory in which another node shows up each time that it is asked.
type joining struct {
	Directory
	nodes []Node
}

func (d *joining) Nodes() []Node {
	d.nodes = append(d.nodes, Node{ID: nodeN(len(d.nodes) + 1)})
	return append([]Node(nil), d.nodes...)
}

// TestNodesAreListedAnewWhenTheyChange: a leader has listed the nodes just before another one joined, in the same
// tick. Did it see the old list still, its group could rest for good with fewer voters than wished.
func TestNodesAreListedAnewWhenTheyChange(t *testing.T) {
	t.Parallel()
	h := &Host{cfg: Config{Clock: fixedClock{}}, dir: &joining{}}
	h.watch.lastSeen = []Node{}
	before := len(h.liveNodes())
	h.tickWatch()
	if now := len(h.liveNodes()); now == before {
		t.Errorf("%d nodes before another one joined, and behind it", now)
	}
}

// TestRestEndsTheWaits: what they waited for ends between a look and the rest. Nobody looks then, for days perhaps:
// a node that comes back must not seem to have been there all the while, nor one that refused to refuse still.
func TestRestEndsTheWaits(t *testing.T) {
	t.Parallel()
	h, log := comeBack(t, 1, 0, fixedClock{})
	defer log.Close()
	g, _ := h.Group(id.Structure{1})
	for !g.isLeader() {
		h.Tick()
		h.Step()
		if _, err := log.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	b, nodes := &g.leader.rebalancer, []Node{{ID: nodeN(1), Capacity: 1}}
	b.rebalance(g, nodes)
	refuser := &placementRequest{cooldowns: maxCooldowns}
	put(&b.placements, nodeN(2), refuser)
	b.betterSince = g.now.Add(-time.Second)
	if !b.canRest(g, nodes) || !b.betterSince.IsZero() || refuser.cooldowns == maxCooldowns {
		t.Errorf("a better place since %v, %d cool-downs, waits %q", b.betterSince, refuser.cooldowns, b.waits)
	}
}

// TestCaughtUpByBytes: a few entries are much, if each is as large as a change may be.
func TestCaughtUpByBytes(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]bool{1 << 10: true, 8 << 20: false} {
		g := &Group{state: newTestState(), tail: tail{reach: 512 << 20}}
		g.restoreActiveState()
		for g.state.Index = 0; g.state.Index < 20; {
			g.state.Index++
			g.tail.add(g.state.Index, size)
		}
		caughtUp := func(match uint64) bool {
			return g.leader.hasCaughtUp(g, 2, &tracker.Progress{State: tracker.StateReplicate, Match: match})
		}
		if caughtUp(5) != want || !caughtUp(19) {
			t.Errorf("with entries of %d bytes: 15 behind %t, one behind %t", size, caughtUp(5), caughtUp(19))
		}
	}
}
