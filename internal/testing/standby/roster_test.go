//go:build system

package standby_test

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// oneSite is a cluster of voting nodes without a standby site.
func oneSite(t *testing.T, nodes int, test func(*testing.T, sites)) {
	t.Parallel()
	opt := virtual.Options{Nodes: nodes, Tick: 20 * time.Second, Configure: func(_ int, cfg *copycat.Config) { cfg.DataCenter = "a" }}
	virtual.Run(t, opt, func(t *testing.T, c *virtual.Cluster) { test(t, sites{c, t, nodes}) })
}

func (s sites) restart(nodes ...int) {
	s.t.Helper()
	for _, i := range nodes {
		s.Crash(i)
	}
	for _, i := range nodes {
		s.ok(s.Start(i))
	}
}

// expects reports whether a node counts on the one with the given ID.
func (s sites) expects(i int, nodeID string) bool {
	n, err := node.Of(s.Node(i))
	s.ok(err)
	for _, o := range n.Peers().Expected() {
		if o.ID.String() == nodeID && !o.Left {
			return true
		}
	}
	return false
}

func (s sites) expectVoters(node int, name string, want int) {
	s.t.Helper()
	if st, _ := s.Node(node).DataStructureStatus(copycat.NamedID(name)); len(st.Voters) != want {
		s.t.Fatalf("%s has %d voters, want %d", name, len(st.Voters), want)
	}
}

func TestCreationAfterARestartWithoutAMinority(t *testing.T) {
	oneSite(t, 3, func(t *testing.T, s sites) {
		s.Crash(2)
		s.restart(0, 1)
		s.put(s.open(0, "new"), "k", 1)
		s.expectVoters(0, "new", 3)

		time.Sleep(time.Minute)
		client := s.Add(func(_ int, cfg *copycat.Config) { cfg.DataCenter, cfg.NonVoting = "a", true })
		s.ok(s.Start(client))
		s.put(s.open(client, "of a client that never saw the node"), "k", 1)
		s.expectVoters(client, "of a client that never saw the node", 3)
	})
}

func TestCreationOnDirectoriesWithoutARoster(t *testing.T) {
	oneSite(t, 3, func(t *testing.T, s sites) {
		s.Crash(2)
		for i := range 2 {
			s.Stop(i)
			self, err := datadir.ReadIdentity(s.Disk(i), "/copycat")
			s.ok(err)
			self.Roster = nil
			data, err := json.Marshal(self)
			s.ok(err)
			s.ok(vfs.ReplaceFile(s.Disk(i), "/copycat/"+datadir.IdentityFile, ".new", data))
		}
		s.ok(s.Start(0))
		s.ok(s.Start(1))
		s.put(s.open(0, "new"), "k", 1)
		s.ok(s.Start(2))
		s.eventually("the map grows", 2*time.Minute, func() bool {
			st, _ := s.Node(0).DataStructureStatus(copycat.NamedID("new"))
			return len(st.Voters) == 3
		})
	})
}

func TestNodeThatWasDownLearnsWhoCameAndWent(t *testing.T) {
	oneSite(t, 5, func(t *testing.T, s sites) {
		s.Crash(0)
		left := s.Node(4).Status().NodeID
		added := s.Add(func(_ int, cfg *copycat.Config) { cfg.DataCenter = "a" })
		s.ok(s.Start(added))
		lost := s.Node(added).Status().NodeID
		s.ok(s.Node(4).Leave(s.within(5 * time.Minute)))
		s.Crash(added)
		time.Sleep(time.Minute)
		s.ok(s.Start(0))
		s.eventually("node 0 has the news", 10*time.Second, func() bool { return s.expects(0, lost) && !s.expects(0, left) })
		time.Sleep(5 * time.Second)
		if s.expects(1, left) {
			t.Error("the old list has revived a node that left")
		}
	})
}

func TestPrimaryRemembersItsStandbyAcrossARestart(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		s.cut()
		s.restart(0, 1)
		s.resume(0)
		s.put(s.open(0, "m"), "k", 2)
		time.Sleep(90 * time.Second)
		if err := copycat.AwaitStandby(s.within(time.Second), s.Node(0), copycat.NamedID("m")); err == nil || errors.Is(err, copycat.ErrNoStandby) {
			t.Errorf("AwaitStandby returns %v", err)
		}
		conditions := slices.Concat(s.Node(0).Status().Conditions, s.Node(1).Status().Conditions)
		if !slices.ContainsFunc(conditions, func(c copycat.Condition) bool { return c.Kind == copycat.ConditionStandbyBehind }) {
			t.Errorf("the conditions are %v", conditions)
		}
		s.put(s.open(1, "new"), "k", 1)
	}, func(_ int, cfg *copycat.Config) { cfg.ReplaceAfter = 30 * time.Second })
}
