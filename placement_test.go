package copycat

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/datadir"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/placement"
	"github.com/copycat-replication/copycat/raftgroup"
)

// startServers starts a cluster whose node IDs are an hour old, and waits for three catalog voters.
func startServers(t *testing.T, dataCenters ...string) (nodes []CopyCat, configs []*Config) {
	t.Helper()
	var peers []string
	for _, dc := range dataCenters {
		cfg := testConfig(t, dc, peers...)
		dir, err := datadir.Open(vfs.OS{}, cfg.CopyCatDataDir, time.Now().Add(-time.Hour), rand.Reader)
		if err == nil {
			err = dir.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
		n := start(t, cfg)
		nodes, configs, peers = append(nodes, n), append(configs, cfg), append(peers, n.Status().GossipAddress)
	}
	for _, n := range nodes {
		waitStatus(t, n, "three catalog voters", func(s Status) bool {
			return alive(s) == len(nodes) && len(s.Structures) == 1 && hasVoters(s.Structures[0], 3)
		})
	}
	return nodes, configs
}

func TestShortLivedNodesGetNoMajority(t *testing.T) {
	t.Parallel()
	servers, _ := startServers(t, "oslo", "oslo", "oslo")
	first := servers[0]
	var jobs []string
	for range 2 {
		jobs = append(jobs, start(t, testConfig(t, "oslo", first.Status().GossipAddress)).Status().NodeID)
	}
	waitStatus(t, first, "five nodes, and a catalog that does not grow", func(s Status) bool {
		return alive(s) == 5 && slices.ContainsFunc(servers, func(n CopyCat) bool {
			return strings.Contains(n.Status().Structures[0].Waits, "3 of 5 voters wished: too few established nodes")
		})
	})
	for i := range 20 {
		if err := first.CreateDataStructure(t.Context(), &ID{byte(i + 1)}); err != nil {
			t.Fatal(err)
		}
	}
	all, err := first.DataStructures(t.Context())
	if err != nil || len(all) != 20 {
		t.Fatalf("%d structures: %v", len(all), err)
	}
	for _, s := range all {
		if slices.Contains(s.Replicas, jobs[0]) && slices.Contains(s.Replicas, jobs[1]) {
			t.Errorf("%s has a majority on the jobs", s.ID)
		}
	}
}

func TestCreatedDuringARebootRunsOnAnyTwo(t *testing.T) {
	t.Parallel()
	nodes, configs := startServers(t, "berlin", "paris", "oslo")
	nodes[2].Shutdown()
	l := newList(t, nodes[1], sampleID)
	l.propose <- []byte("before")
	l.waitFor(1)
	if st, _ := structure(nodes[1].Status(), sampleID); !hasVoters(st, 3) {
		t.Fatalf("created with voters %v", st.Voters)
	}
	nodes[0].Shutdown()
	returned := newList(t, start(t, configs[2]), sampleID)
	l.propose <- []byte("after")
	returned.waitFor(2)
}

func TestPinsIgnoreSpelling(t *testing.T) {
	t.Parallel()
	nodes, _ := startServers(t, "berlin", "Berlin", "berlin ")
	if err := nodes[0].CreateDataStructure(t.Context(), &ID{1}, WithVoters(1), WithPinnedDataCenters("BERLIN"), WithPreferredDataCenter("berlin")); err != nil {
		t.Fatal(err)
	}
	if err := nodes[0].AlterDataStructure(t.Context(), &ID{1}, WithVoters(3)); err != nil {
		t.Fatal(err)
	}
	waitStatus(t, nodes[0], "a voter under each spelling", func(s Status) bool {
		st, _ := structure(s, ID{1}.String())
		return hasVoters(st, 3)
	})
}

func TestUnknownPinIsNamed(t *testing.T) {
	t.Parallel()
	n := start(t, testConfig(t, "oslo"))
	if err := n.CreateDataStructure(t.Context(), &ID{1}); err != nil {
		t.Fatal(err)
	}
	named := func(err error) bool {
		return errors.Is(err, ErrNoNodes) && strings.Contains(err.Error(), "osloo") && strings.Contains(err.Error(), `["oslo"]`)
	}
	waitStatus(t, n, "an error that names the pin", func(Status) bool {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		return named(n.CreateDataStructure(ctx, &ID{2}, WithPinnedDataCenters("osloo")))
	})
	if err := n.AlterDataStructure(t.Context(), &ID{1}, WithPinnedDataCenters("osloo")); err != nil {
		t.Fatal(err)
	}
	waitStatus(t, n, "a condition that names the pin", func(Status) bool {
		return slices.ContainsFunc(n.(*node).observeConditions(), func(c Condition) bool { return c.Kind == ConditionUnknownDataCenter && named(c.Cause) })
	})
}

func TestGrowthBlocked(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		voters, wished, established, newcomers int
		blocked                                bool
	}{
		{1, 3, 2, 0, false}, {1, 3, 2, 1, true}, {1, 1, 3, 0, false}, {3, 5, 4, 0, false}, {3, 5, 3, 2, false}, {3, 5, 5, 0, true},
	} {
		g := &raftgroup.GroupStatus{IsLeader: true, Options: raftgroup.Options{Voters: uint32(c.wished)}, Voters: map[id.Replica]id.Node{}}
		for r := range c.voters {
			g.Voters[id.Replica(r+1)] = id.Node{}
		}
		nodes := append(slices.Repeat([]placement.Node{{Newcomer: true}}, c.newcomers), make([]placement.Node, c.established)...)
		found := misplaced(slices.Values([]*raftgroup.GroupStatus{g, g}), nodes)
		if blocked := len(found) == 1 && errors.Is(found[0].Cause, ErrUnderReplicated); blocked != c.blocked {
			t.Errorf("%+v: %v", c, found)
		}
	}
}
