package copycat

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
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
			_ = refused(t, cfg, ErrDataDir)
			if err := os.WriteFile(segments[0], whole, 0o600); err != nil {
				t.Fatal(err)
			}
			newList(t, start(t, cfg), sampleID).WaitFor(1)
		})
	}
}

func TestNonVotingNodesAndCreationWithOne(t *testing.T) {
	t.Parallel()
	first := start(t, testConfig(t, "oslo"))
	peer := first.Status().GossipAddress
	job := testConfig(t, "oslo", peer)
	job.NonVoting = true
	client := start(t, job)
	start(t, testConfig(t, "oslo", peer))
	third := start(t, testConfig(t, "oslo", peer))
	waitStatus(t, client, "four nodes", func(s Status) bool { return alive(s) == 4 })
	waitStatus(t, first, "four nodes", func(s Status) bool { return alive(s) == 4 })
	l := newList(t, client, sampleID)
	l.Propose <- []byte("x")
	l.WaitFor(1)
	waitStatus(t, first, "three voters in both groups, none on the client", func(s Status) bool {
		return len(s.Structures) == 2 && !slices.ContainsFunc(s.Structures, func(g StructureStatus) bool {
			return !hasVoters(g, 3) || slices.Contains(g.Voters, client.Status().NodeID)
		})
	})
	third.Shutdown()
	waitStatus(t, first, "one node down", func(s Status) bool { return alive(s) == 3 })
	silent := []id.Node{first.(*node).dir.Identity().Node}
	if picked := first.(*node).picker(ID{1}, raftgroup.Options{Voters: 3})(silent); len(picked) > 0 {
		t.Errorf("three voters were asked for, and it would start on %v", picked)
	}
	if picked := first.(*node).picker(ID{1}, raftgroup.Options{})(silent); len(picked) == 0 {
		t.Error("a structure with default options would not be created")
	}
}

func TestInputAsTyped(t *testing.T) {
	t.Parallel()
	if got, want := splitPeers("a:1,b; tcp://c:2/ ::1", 7), []string{"a:1", "b:7", "c:2", "[::1]:7"}; !slices.Equal(got, want) {
		t.Errorf("peers: %q", got)
	}
	for _, text := range []string{" " + (ID{1}).String() + "@2\n", "01000000-0000-0000-0000-000000000000"} {
		if got, err := ParseID(text); err != nil || got.CompareTo(&ID{1}) != 0 {
			t.Errorf("ID %q: %v, %v", text, got, err)
		}
	}
	key := bytes.Repeat([]byte("s"), 16)
	for _, text := range []string{fmt.Sprintf("%x\n", key), "c3Nzc3Nzc3Nzc3Nzc3Nzcw=="} {
		if got, err := ParseClusterKey(text); err != nil || !bytes.Equal(got, key) {
			t.Errorf("key %q: %v", text, err)
		}
	}
	cfg := (&Config{JoinTimeout: 30, ClusterKey: key}).withDefaults()
	if warnings := cfg.correctInput(); len(warnings) != 1 || cfg.JoinTimeout != defaultJoinTimeout {
		t.Errorf("JoinTimeout %s, warnings %v", cfg.JoinTimeout, warnings)
	}
	var out strings.Builder
	fmt.Fprintf(&out, "%v %+v %#v %s", cfg, *cfg, *cfg, cfg)
	slog.New(slog.NewJSONHandler(&out, nil)).Info("", "config", cfg)
	for _, shown := range []string{"ssss", "115 115", "0x73", "c3Nz"} {
		if strings.Contains(out.String(), shown) {
			t.Errorf("the key is shown: %s", &out)
		}
	}
}
