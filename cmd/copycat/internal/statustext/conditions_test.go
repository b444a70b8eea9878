package statustext

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

func TestManyConditionsAreSummarized(t *testing.T) {
	t.Parallel()
	same := slices.Repeat([]condition.Condition{{Kind: "no_quorum", Severity: "critical", Cause: "one"}}, 1000)
	if got := DescribeConditions(same, nil); strings.Count(got, "\n") != 3 {
		t.Error(got)
	}
	for i := range same {
		same[i].Cause = strconv.Itoa(i)
	}
	if got := DescribeConditions(same, nil); strings.Count(got, "cause:") != maxShownPerKind || !strings.Contains(got, "and 990 more no_quorum") {
		t.Error(got)
	}
}

// A node that is down must not hide the faults that have another cause.
func TestOutageHidesNoOtherFault(t *testing.T) {
	t.Parallel()
	nodes := GossipedNodes(nodestatus.Status{Nodes: []nodestatus.Node{
		{NodeID: "UP", Name: "a", DataCenter: "oslo", Alive: true}, {NodeID: "DOWN", Name: "b", DataCenter: "oslo"},
	}})
	got := DescribeConditions([]condition.Condition{
		{Kind: condition.VoterDown, Severity: condition.Critical, Peer: "DOWN", Cause: "explained"},
		{Kind: condition.VoterDown, Severity: condition.Critical, Peer: "UP", Cause: "it runs"},
		{Kind: condition.NoQuorum, Severity: condition.Critical, Cause: "replicas have stopped"},
		{Kind: condition.DiskFull, Severity: condition.Critical, Cause: "no space"},
	}, nodes)
	for _, want := range []string{"Node b is stopped", "it runs", "replicas have stopped", "no space"} {
		if !strings.Contains(got, want) || strings.Contains(got, "explained") {
			t.Errorf("no %q, or the explained condition, in:\n%s", want, got)
		}
	}
}

func TestVerdictWithoutASurvey(t *testing.T) {
	t.Parallel()
	var s nodestatus.Status
	if view := viewFromNode(s, clusterstatus.Cluster{}, nodestatus.ErrNotRunning); view.Health != unknownHealth {
		t.Errorf("without evidence, the health is %s", view.Health)
	}
	s.Conditions = []condition.Condition{{Severity: condition.Critical}, {Severity: condition.Warning}}
	if view := viewFromNode(s, clusterstatus.Cluster{Health: clusterstatus.Healthy}, nil); view.Health != clusterstatus.Critical {
		t.Errorf("with a critical condition, the health is %s", view.Health)
	}
}

// A wait for health adds conditions that a peer has reported, and does not know when they began.
func TestConditionWithoutAStartShowsNoTime(t *testing.T) {
	t.Parallel()
	got := DescribeConditions([]condition.Condition{{Kind: condition.SiteDependency, Severity: condition.Critical, Cause: "oslo"}}, nil)
	if !strings.HasPrefix(got, "CRITICAL site_dependency\n") {
		t.Error(got)
	}
}
