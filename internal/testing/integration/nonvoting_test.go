//go:build system

package integration

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestLoneNodeRefusesALostLog(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(string) error{
		"emptied": func(name string) error { return os.Truncate(name, 0) },
		"removed": os.Remove,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := testConfig(t, "")
			works(t, cfg).Shutdown()
			segments, err := filepath.Glob(filepath.Join(cfg.CopyCatDataDir, "wal", "*.seg"))
			if err != nil || len(segments) != 1 {
				t.Fatal(segments, err)
			}
			whole, err := os.ReadFile(segments[0])
			if err := errors.Join(err, lose(segments[0])); err != nil {
				t.Fatal(err)
			}
			_ = refused(t, cfg, copycat.ErrDataDir)
			if err := os.WriteFile(segments[0], whole, 0o600); err != nil {
				t.Fatal(err)
			}
			newList(t, start(t, cfg), sampleID).WaitFor(1)
		})
	}
}

func TestNonVotingNodesAndCreationWithOne(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		first := start(t, testConfig(t, "oslo"))
		peer := first.Status().GossipAddress
		job := testConfig(t, "oslo", peer)
		job.NonVoting = true
		client := start(t, job)
		start(t, testConfig(t, "oslo", peer))
		third := start(t, testConfig(t, "oslo", peer))
		waitStatus(t, client, "four nodes", func(s copycat.Status) bool { return alive(s) == 4 })
		waitStatus(t, first, "four nodes", func(s copycat.Status) bool { return alive(s) == 4 })
		l := newList(t, client, sampleID)
		l.Propose <- []byte("x")
		l.WaitFor(1)
		waitStatus(t, first, "three voters in both groups, none on the client", func(s copycat.Status) bool {
			return len(s.Structures) == 2 && !slices.ContainsFunc(s.Structures, func(g copycat.StructureStatus) bool {
				return !hasVoters(g, 3) || slices.Contains(g.Voters, client.Status().NodeID)
			})
		})
		third.Shutdown()
		waitStatus(t, first, "one node down", func(s copycat.Status) bool { return alive(s) == 3 })
		silent := []id.Node{nodeOf(t, first).Self().Node}
		if picked := nodeOf(t, first).Peers().Picker(t.Context(), copycat.ID{1}, api.Options{Voters: 3})(silent); len(picked) > 0 {
			t.Errorf("three voters were asked for, and it would start on %v", picked)
		}
		if picked := nodeOf(t, first).Peers().Picker(t.Context(), copycat.ID{1}, api.Options{})(silent); len(picked) > 0 {
			t.Errorf("a structure with default options would start on %v", picked)
		}
		if picked := nodeOf(t, first).Peers().Picker(t.Context(), copycat.ID{1}, api.Options{Voters: 1})(silent); len(picked) == 0 {
			t.Error("a structure with one voter would not be created")
		}
	})
}
