package main

import (
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

func TestStatusOfALostSite(t *testing.T) {
	t.Parallel()
	simulate(t, "oslo oslo rome rome", func(c console) {
		rome := c.on(2)
		c.expect(0, "is oslo", "primary", "-set", "oslo")
		for _, name := range []string{"orders", "users", "carts", "prices", "stock"} {
			c.expect(0, "", "create", "map", name)
		}
		time.Sleep(time.Minute)
		healthy := c.expect(0, "orders", "status")
		for deadline := time.Now().Add(10 * time.Minute); strings.Contains(healthy, "balancing") && time.Now().Before(deadline); {
			time.Sleep(5 * time.Second)
			healthy = c.expect(0, "orders", "status")
		}
		c.Log("\n" + healthy)
		if first, _, _ := strings.Cut(healthy, "\n"); !strings.HasSuffix(first, "  healthy") || strings.Count(healthy, "\n") > 22 {
			c.Error("the status does not begin with its verdict, or is too long")
		}
		if strings.Contains(healthy, "level") || strings.Contains(healthy, "waits") {
			c.Error("the status shows what does not apply")
		}
		c.expect(0, "founded at that level", "status", "-verbose")

		c.Crash(0)
		c.Crash(1)
		time.Sleep(time.Minute)
		status := rome.expect(0, "critical: data center oslo unreachable; 6 of 6 structures unavailable", "status")
		wait := rome.expect(1, "not healthy after", "wait", "-timeout", "10s")
		for _, text := range []string{status, wait} {
			c.Log("\n" + text)
			if strings.Count(text, "copycat promote") != 1 || strings.Contains(text, "CRITICAL") {
				c.Error("the cause is not shown once")
			}
			if !strings.Contains(text, "the catalog") || strings.Contains(text, "000000000000000") {
				c.Error("the catalog is not named")
			}
		}
		if ulid.MatchString(wait) {
			c.Error("wait shows an ID")
		}
		rome.expect(0, "CRITICAL no_quorum of the catalog", "status", "-verbose")
		rome.expect(4, "2 nodes are stopped or cut off", "status", "-check")
	})
}

// A node that is down must not hide the faults that have another cause.
func TestOutageHidesNoOtherFault(t *testing.T) {
	t.Parallel()
	nodes := gossipedNodes(nodestatus.Status{Nodes: []nodestatus.Node{
		{NodeID: "UP", Name: "a", DataCenter: "oslo", Alive: true}, {NodeID: "DOWN", Name: "b", DataCenter: "oslo"},
	}})
	got := describeConditions([]condition.Condition{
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
