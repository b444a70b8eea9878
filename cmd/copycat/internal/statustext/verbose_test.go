package statustext

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestWithoutALeader: a short election is no alarm; voters whose nodes are dead are to be started.
func TestWithoutALeader(t *testing.T) {
	t.Parallel()
	there, dead := nodestatus.Member{Voter: true, Alive: true}, nodestatus.Member{Voter: true}
	for _, c := range []struct {
		members []nodestatus.Member
		long    bool
		want    string
	}{
		{[]nodestatus.Member{there, there, there}, false, "one is being elected"},
		{[]nodestatus.Member{there, there, dead}, false, "one is being elected"},
		{[]nodestatus.Member{there, there, dead}, true, "look at copycat status on the other nodes"},
		{[]nodestatus.Member{there, dead, dead}, false, "start the nodes that are DEAD"},
		{[]nodestatus.Member{there, dead, dead}, true, "start the nodes that are DEAD"},
		{[]nodestatus.Member{{Alive: true}, dead}, true, "start the nodes that are DEAD"},
	} {
		if got := unled(nodestatus.Structure{Members: c.members, QuorumLost: c.long}); !strings.Contains(got, c.want) {
			t.Errorf("%+v, long %t: %q, want %q", c.members, c.long, got, c.want)
		}
	}
}

// TestReplicaThatKnowsNothing: one that has stopped, or cannot start, knows no leader. Its structure may well have one.
func TestReplicaThatKnowsNothing(t *testing.T) {
	t.Parallel()
	for _, role := range []api.Role{api.RoleStopped, api.RoleAwaitingSnapshot} {
		var out display.Printer
		g := nodestatus.Structure{Role: string(role)}
		printPlaces(&out, nodestatus.Status{NodeID: "N", Structures: []nodestatus.Structure{g}})
		printStructure(&out, g, 3)
		if text := out.String(); strings.Contains(text, "NO LEADER") || strings.Contains(text, "elected") || !strings.Contains(text, "DO NOT RUN") {
			t.Errorf("%s:\n%s", role, text)
		}
	}
}

// TestCatalogOfThree: the catalog wishes for five voters, and that three nodes give it
// three is no reason to do anything.
func TestCatalogOfThree(t *testing.T) {
	t.Parallel()
	there, dead := nodestatus.Member{Voter: true, Alive: true}, nodestatus.Member{Voter: true}
	for _, c := range []struct {
		g     nodestatus.Structure
		alive int
		fine  bool
	}{
		{nodestatus.Structure{Catalog: true, Members: []nodestatus.Member{there, there, there}}, 3, true},
		{nodestatus.Structure{Members: []nodestatus.Member{there, there, there}}, 3, false},
		{nodestatus.Structure{Catalog: true, Members: []nodestatus.Member{there, there, dead}}, 2, false},
		{nodestatus.Structure{Catalog: true, Members: []nodestatus.Member{there, there, there}}, 5, false},
		{nodestatus.Structure{Catalog: true, Members: []nodestatus.Member{there}}, 1, false},
	} {
		c.g.Waits = "3 of 5 desired voters: too few nodes"
		var out display.Printer
		if printStructure(&out, c.g, c.alive); strings.Contains(out.String(), "too few nodes (this is fine") != c.fine {
			t.Errorf("%+v with %d nodes:\n%s", c.g, c.alive, &out)
		}
	}
}

// TestVotersThatChange: who is about to stop a node is told.
func TestVotersThatChange(t *testing.T) {
	t.Parallel()
	for _, joint := range []bool{false, true} {
		var out display.Printer
		if printStructure(&out, nodestatus.Structure{Joint: joint}, 3); strings.Contains(out.String(), "voters are changing") != joint {
			t.Errorf("joint %t:\n%s", joint, &out)
		}
	}
}

func TestLagIsUnknownWithoutALeader(t *testing.T) {
	t.Parallel()
	var out display.Printer
	if printStructure(&out, nodestatus.Structure{Role: "follower"}, 3); !strings.Contains(out.String(), "(lag unknown)") {
		t.Error(out.String())
	}
}

// After restore -replace, a node has two replicas with one name.
func TestStatusTellsADeletedReplicaFromItsSuccessor(t *testing.T) {
	t.Parallel()
	var out display.Printer
	printReplicas(&out, nodestatus.Status{Structures: []nodestatus.Structure{{ID: "S", Name: "orders", Deleted: true}, {ID: "S", Name: "orders"}}}, nil)
	if strings.Count(out.String(), "orders (deleted)") != 1 {
		t.Error(out.String())
	}
}

func TestVerboseStatusEscapesMessages(t *testing.T) {
	t.Parallel()
	const text = "\x1b[2J"
	var out display.Printer
	printStatus(&out, nodestatus.Status{Storage: text, WrongCluster: text, Leaving: true, LeaveWaits: text, SetAside: []nodestatus.Kept{{Why: text}}})
	if got := out.String(); strings.Count(got, `\x1b[2J`) != 4 {
		t.Errorf("%q", got)
	}
}

// TestHealth has each case of a member that is not well.
func TestHealth(t *testing.T) {
	t.Parallel()
	leads := nodestatus.Structure{Role: "leader", Leader: "this"}
	for _, c := range []struct {
		m    nodestatus.Member
		want string
	}{
		{nodestatus.Member{Alive: true, Voter: true}, ""},
		{nodestatus.Member{Voter: true}, "DEAD"}, // the leader has not missed it for long enough
		{nodestatus.Member{Voter: true, Missing: 26, ReplacedIn: 33.2}, "DEAD, replaced in 34 s"},
		{nodestatus.Member{Voter: true, Missing: 26, ReplacedIn: 33.2, Fate: "no node can take its place"}, "DEAD, declared lost in 34 s: no node can take its place"},
		{nodestatus.Member{Voter: true, Missing: 26, ReplacedIn: 33.2, Fate: "it is dropped, since fewer voters are desired"}, "DEAD, declared lost in 34 s: it is dropped, since fewer voters are desired"},
		{nodestatus.Member{Missing: 26, ReplacedIn: 33.2}, "DEAD, removed in 34 s"},
		{nodestatus.Member{Voter: true, Missing: 70, Lost: true, Fate: "it is being replaced"}, "DEAD, lost: it is being replaced"},
		{nodestatus.Member{Alive: true, Voter: true, Missing: 6.5, Fate: "its node is alive, so it is not replaced"}, "silent for 7 s: its node is alive, so it is not replaced"},
		{nodestatus.Member{Voter: true, Missing: 6.5, Fate: "its node is alive, so it is not replaced"}, "silent for 7 s: its replacement waits until gossip has declared the node down"},
		{nodestatus.Member{Alive: true, Voter: true, Missing: 6.5, Lost: true, Fate: "it is being replaced"}, "silent for 7 s, lost: it is being replaced"},
	} {
		if got := health(leads, c.m); got != c.want {
			t.Errorf("%+v: %q, want %q", c.m, got, c.want)
		}
	}
	for _, c := range []struct {
		g    nodestatus.Structure
		m    nodestatus.Member
		want string
	}{
		{nodestatus.Structure{Role: "follower", Leader: "other"}, nodestatus.Member{Alive: true}, ""},
		{nodestatus.Structure{Role: "follower", Leader: "other"}, nodestatus.Member{}, "DEAD; the leader's status says when it is replaced"},
		{nodestatus.Structure{Role: "learner"}, nodestatus.Member{}, "DEAD; it cannot be replaced without a leader"},
	} {
		if got := health(c.g, c.m); got != c.want {
			t.Errorf("%s with leader %q: %q, want %q", c.g.Role, c.g.Leader, got, c.want)
		}
	}
}
