//go:build system

package integration

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

// startServers starts a cluster whose node IDs are an hour old, and waits for three catalog voters.
func startServers(t *testing.T, dataCenters ...string) (nodes []copycat.CopyCat, configs []*copycat.Config) {
	t.Helper()
	var peers []string
	for _, dc := range dataCenters {
		cfg := testConfig(t, dc, peers...)
		dir, err := datadir.Open(diskOf(t, cfg), cfg.CopyCatDataDir, time.Now().Add(-time.Hour), rand.Reader)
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
		waitStatus(t, n, "three catalog voters", func(s copycat.Status) bool {
			return alive(s) == len(nodes) && len(s.Structures) == 1 && hasVoters(s.Structures[0], 3)
		})
	}
	return nodes, configs
}

func TestShortLivedNodesGetNoMajority(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		servers, _ := startServers(t, "oslo", "oslo", "oslo")
		first := servers[0]
		var jobs []string
		for range 2 {
			jobs = append(jobs, start(t, testConfig(t, "oslo", first.Status().GossipAddress)).Status().NodeID)
		}
		waitStatus(t, first, "five nodes, and a catalog that does not grow", func(s copycat.Status) bool {
			return alive(s) == 5 && slices.ContainsFunc(servers, func(n copycat.CopyCat) bool {
				return strings.Contains(n.Status().Structures[0].Waits, "3 of 5 desired voters: too few established nodes")
			})
		})
		for i := range 20 {
			if err := first.CreateDataStructure(t.Context(), &copycat.ID{byte(i + 1)}); err != nil {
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
	})
}

func TestCreatedDuringARebootRunsOnAnyTwo(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes, configs := startServers(t, "berlin", "paris", "oslo")
		nodes[2].Shutdown()
		l := newList(t, nodes[1], sampleID)
		l.Propose <- []byte("before")
		l.WaitFor(1)
		if st, _ := structure(nodes[1].Status(), sampleID); !hasVoters(st, 3) {
			t.Fatalf("created with voters %v", st.Voters)
		}
		nodes[0].Shutdown()
		returned := newList(t, start(t, configs[2]), sampleID)
		l.Propose <- []byte("after")
		returned.WaitFor(2)
	})
}

func TestPinsIgnoreSpelling(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		nodes, _ := startServers(t, "berlin", "Berlin", "berlin ")
		if err := nodes[0].CreateDataStructure(t.Context(), &copycat.ID{1}, copycat.WithVoters(1), copycat.WithPinnedDataCenters("BERLIN"), copycat.WithPreferredDataCenter("berlin")); err != nil {
			t.Fatal(err)
		}
		if err := nodes[0].AlterDataStructure(t.Context(), &copycat.ID{1}, copycat.WithVoters(3)); err != nil {
			t.Fatal(err)
		}
		waitStatus(t, nodes[0], "a voter under each spelling", func(s copycat.Status) bool {
			st, _ := structure(s, copycat.ID{1}.String())
			return hasVoters(st, 3)
		})
	})
}
