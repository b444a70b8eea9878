//go:build system

package standby_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

func (s sites) nodeID(node int) string { return s.Node(node).Status().NodeID }

// addTo starts another voting node in a data center.
func (s sites) addTo(dataCenter string) int {
	s.t.Helper()
	added := s.Add(func(_ int, cfg *copycat.Config) { cfg.DataCenter = dataCenter })
	s.ok(s.Start(added))
	return added
}

// renew replaces a node by an empty one on the same machine.
func (s sites) renew(node int) {
	s.t.Helper()
	s.Wipe(node)
	s.ok(s.Start(node))
}

func (s sites) remove(through int, nodeID string) {
	s.t.Helper()
	s.eventually("the node is removed", 2*time.Minute, func() bool {
		ctx, target := s.Operator(s.t.Context(), through)
		_, err := nodestatus.RemoveNode.Call(ctx, target, nodeID)
		return err == nil
	})
}

func TestStaleRosterRevivesNoReplacedNode(t *testing.T) {
	long.Only(t)
	oneSite(t, 3, func(t *testing.T, s sites) {
		stale := s.addTo("a")
		s.settle()
		s.Stop(stale)
		old := s.nodeID(2)
		s.renew(2)
		s.eventually("the old node is forgotten", 15*time.Minute, func() bool { return !s.expects(0, old) })
		s.ok(s.Start(stale))
		time.Sleep(10 * time.Second)
		if s.expects(0, old) {
			t.Error("the old list has revived a node that was replaced")
		}
	})
}

func TestNodeThatWasCutOffLearnsOfARemoval(t *testing.T) {
	long.Only(t)
	oneSite(t, 5, func(t *testing.T, s sites) {
		old := s.nodeID(4)
		s.Crash(4)
		time.Sleep(30 * time.Second)
		heal := s.Isolate(3)
		time.Sleep(30 * time.Second)
		s.remove(0, old)
		heal()
		s.eventually("no node expects the removed one", time.Minute, func() bool { return !s.expects(3, old) && !s.expects(0, old) })
	})
}

func TestNodeThatMissedAReturnRepeatsNoRemoval(t *testing.T) {
	long.Only(t)
	oneSite(t, 4, func(t *testing.T, s sites) {
		old := s.nodeID(3)
		heal := s.Isolate(3)
		s.remove(0, old)
		s.Stop(2)
		heal()
		s.eventually("the removed node returns", 2*time.Minute, func() bool { return s.expects(0, old) })
		time.Sleep(5 * time.Second)
		s.Crash(3)
		time.Sleep(30 * time.Second)
		s.ok(s.Start(2))
		time.Sleep(10 * time.Second)
		if !s.expects(0, old) || !s.expects(2, old) {
			t.Error("a revoked removal is in force again")
		}
	})
}

func TestAddressThatWentToAnotherClusterIsNotDialed(t *testing.T) {
	oneSite(t, 3, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.Wipe(2)
		for node := range 2 {
			s.Stop(node)
			s.Config(node).PeersToContact = []string{virtual.Host(1 - node)}
		}
		other := s.Config(2)
		other.GossipPort += 100
		other.Bootstrap = true
		other.PeersToContact = []string{fmt.Sprint(virtual.Host(2), ":", other.GossipPort)}
		for _, node := range []int{2, 0, 1} {
			s.ok(s.Start(node))
		}
		s.put(s.open(0, "m"), "k", 2)
		for range 12 {
			time.Sleep(5 * time.Second)
			s.put(s.open(0, "m"), "k", 3)
		}
		for node := range 3 {
			for _, c := range s.Node(node).Status().Conditions {
				if c.Kind == copycat.ConditionWrongCluster || c.Kind == copycat.ConditionWrongNode {
					t.Errorf("node %d: %v", node, c)
				}
			}
		}
	})
}

func TestReplacementTakesOverOneOfFiveVoters(t *testing.T) {
	long.Only(t)
	oneSite(t, 5, func(t *testing.T, s sites) {
		s.open(0, "m", kv.WithPlacement(copycat.WithVoters(5)))
		s.eventually("the map has five voters", 5*time.Minute, func() bool {
			st, _ := s.Node(0).DataStructureStatus(copycat.NamedID("m"))
			return len(st.Voters) == 5
		})
		holdsCatalog := func(node int) bool { return len(s.Node(node).Status().Structures) > 1 }
		node := slices.IndexFunc([]int{0, 1, 2, 3, 4}, func(node int) bool { return !holdsCatalog(node) })
		if node < 0 {
			node = 4
		}
		s.renew(node)
		s.eventually("the replacement is ready", 5*time.Minute, func() bool { return s.isReady(node) })
		if _, held := s.Node(node).DataStructureStatus(copycat.NamedID("m")); !held {
			t.Error("it is ready without a replica")
		}
	})
}

// Four of five voters can lose a node, but not a data center with two.
func TestWaitOnAReplacementCoversOneOfFiveVoters(t *testing.T) {
	long.Only(t)
	oneSite(t, 5, func(t *testing.T, s sites) {
		s.eventually("the catalog has five voters", 5*time.Minute, func() bool {
			hasFive := func(g copycat.StructureStatus) bool { return g.Catalog && len(g.Voters) == 5 }
			return slices.ContainsFunc(s.Node(0).Status().Structures, hasFive)
		})
		s.renew(4)
		var unhealthy *copycat.UnhealthyError
		if err := s.Node(4).WaitHealthy(s.within(5 * time.Second)); !errors.As(err, &unhealthy) || !strings.Contains(err.Error(), "take over") {
			t.Fatalf("before the replacement votes, the wait returns %v", err)
		}
		s.ok(s.Node(4).WaitHealthy(s.within(15 * time.Minute)))
		s.Crash(0)
		s.Crash(1)
		s.put(s.open(4, "new", kv.WithPlacement(copycat.WithVoters(1))), "k", 1)
	})
}

func TestTwoReplacementsAtOnceBothWait(t *testing.T) {
	long.Only(t)
	oneSite(t, 3, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.Wipe(1)
		s.Wipe(2)
		s.startAll(1, 2)
		time.Sleep(2 * time.Second)
		for node := 1; node <= 2; node++ {
			if s.Node(node).WaitHealthy(s.within(30*time.Second)) == nil {
				t.Errorf("wait passes on node %d, although no structure has a quorum", node)
			}
		}
	})
}

func TestSurvivorsOutageDoesNotEndTheTakeOver(t *testing.T) {
	long.Only(t)
	for _, outage := range []time.Duration{6 * time.Second, 30 * time.Second} {
		t.Run(outage.String(), func(t *testing.T) {
			oneSite(t, 3, func(t *testing.T, s sites) {
				s.put(s.open(0, "m"), "k", 1)
				s.renew(2)
				s.Crash(1)
				time.Sleep(outage)
				s.ok(s.Start(1))
				s.eventually("both are ready", 5*time.Minute, func() bool { return s.isReady(1) && s.isReady(2) })
				s.Crash(0)
				s.put(s.open(1, "m"), "k", 2)
			})
		})
	}
}

// Gossip tells of a return some time after the node has started, and has restored the quorum.
func TestReplacementIsUnreadyAsSoonAsTheQuorumReturns(t *testing.T) {
	oneSite(t, 3, func(t *testing.T, s sites) {
		s.renew(2)
		s.Crash(1)
		time.Sleep(30 * time.Second)
		if !s.isReady(2) {
			t.Fatal("the replacement waits without a quorum")
		}
		s.Degrade("late gossip", memnet.Quality{NoDatagrams: true}, func(a, b int) bool { return a == 2 || b == 2 })
		s.ok(s.Start(1))
		if s.isReady(2) {
			t.Error("the replacement is ready before it votes")
		}
	})
}

func TestReplacementIsReadyWithoutAQuorum(t *testing.T) {
	oneSite(t, 3, func(t *testing.T, s sites) {
		s.Crash(1)
		s.renew(2)
		s.eventually("the replacement is ready", time.Minute, func() bool { return s.isReady(2) })
	})
}

func TestExpiredWaitLeavesANodeReadyWithoutAQuorum(t *testing.T) {
	oneSite(t, 3, func(t *testing.T, s sites) {
		s.Crash(1)
		s.Crash(2)
		time.Sleep(30 * time.Second)
		// At least one of three is neither the newest node nor the catalog's choice, so its wait gets to the last check.
		added := []int{s.addTo("a"), s.addTo("a"), s.addTo("a")}
		for _, node := range added {
			s.SetLatency(0, node, 10*time.Millisecond)
			s.eventually("the added node is ready", time.Minute, func() bool { return s.isReady(node) })
			for patience := 10 * time.Millisecond; patience < 200*time.Millisecond; patience += 10 * time.Millisecond {
				_ = s.Node(node).WaitHealthy(s.within(patience)) // only its effect on readiness matters
				if !s.isReady(node) {
					t.Fatalf("node %d is unready after a wait of %v", node, patience)
				}
			}
		}
	})
}

func TestPinnedCreationBesideTheFormerSelvesOfANode(t *testing.T) {
	oneSite(t, 3, func(t *testing.T, s sites) {
		edge := s.addTo("edge")
		for range 2 {
			time.Sleep(5 * time.Second)
			s.renew(edge)
		}
		time.Sleep(30 * time.Second)
		s.put(s.open(edge, "pinned", kv.WithPlacement(copycat.WithPinnedDataCenters("edge"))), "k", 1)
	})
}
