//go:build system

package integration

import (
	"fmt"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// TestThreeNodes has three nodes in three data centers subscribe at the same
// moment, write from all of them, restart one while the others go on, and then
// all of them.
func TestThreeNodes(t *testing.T) {
	t.Parallel()
	cfgs := []*copycat.Config{testConfig(t, "dc1"), testConfig(t, "dc2"), testConfig(t, "dc3")}
	for _, c := range cfgs {
		c.SnapshotEntries = 500
	}
	first := start(t, cfgs[0])
	for _, c := range cfgs[1:] {
		c.PeersToContact = []string{first.Status().GossipAddress}
	}
	nodes := []copycat.CopyCat{first, start(t, cfgs[1]), start(t, cfgs[2])}
	for _, n := range nodes {
		waitStatus(t, n, "three nodes alive", func(s copycat.Status) bool { return len(s.Nodes) == 3 })
	}
	lists := make([]*nodetest.List, 3)
	var subscribing sync.WaitGroup
	for i, n := range nodes {
		subscribing.Go(func() { lists[i] = newList(t, n, sampleID) })
	}
	subscribing.Wait()
	for i, l := range lists {
		go func() {
			for k := range 500 {
				l.Propose <- fmt.Appendf(nil, "a-%d-%d", i, k)
			}
		}()
	}
	for _, l := range lists {
		l.WaitFor(1500)
	}
	nodetest.SameLists(t, lists...)
	waitStatus(t, nodes[0], "three voters, alive", func(s copycat.Status) bool {
		st, ok := structure(s, sampleID)
		return ok && hasVoters(st, 3) && alive(s) == 3
	})
	id, err := copycat.ParseID(sampleID)
	if err != nil {
		t.Fatal(err)
	}
	st, here := nodes[0].DataStructureStatus(id)
	if of, _ := structure(nodes[0].Status(), sampleID); !here || st.ReplicaID != of.ReplicaID || len(st.Members) != 3 || !st.Members[2].Alive {
		t.Errorf("status of the structure: %t, %+v; among all it is %+v", here, st, of)
	}
	if st, here := nodes[0].DataStructureStatus(&copycat.ID{1}); here {
		t.Errorf("a structure that nobody has made: %+v", st)
	}

	nodes[1].Shutdown()
	<-lists[1].Done
	for k := range 100 {
		lists[0].Propose <- fmt.Appendf(nil, "b-%d", k)
	}
	lists[0].WaitFor(1600)
	nodes[1] = start(t, cfgs[1])
	lists[1] = newList(t, nodes[1], sampleID)
	for _, l := range lists {
		l.WaitFor(1600)
	}
	nodetest.SameLists(t, lists...)

	ids := []string{nodes[0].Status().NodeID, nodes[1].Status().NodeID, nodes[2].Status().NodeID}
	for i, n := range nodes {
		n.Shutdown()
		<-lists[i].Done
	}
	for i := range nodes {
		nodes[i] = start(t, cfgs[i])
		if id := nodes[i].Status().NodeID; id != ids[i] {
			t.Errorf("node %d was %s and is %s", i, ids[i], id)
		}
		lists[i] = newList(t, nodes[i], sampleID)
	}
	lists[2].Propose <- []byte("c")
	for _, l := range lists {
		l.WaitFor(1601)
	}
	nodetest.SameLists(t, lists...)
}
