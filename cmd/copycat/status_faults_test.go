package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// simulateNamed starts a node for each name, in one data center, and creates the map orders.
func simulateNamed(t *testing.T, names []string, test func(c console)) {
	t.Helper()
	configure := func(i int, cfg *copycat.Config) {
		cfg.DataCenter = "oslo"
		cfg.NodeName = names[i]
	}
	virtual.Run(t, virtual.Options{Nodes: len(names), Configure: configure}, func(t *testing.T, cluster *virtual.Cluster) {
		c := console{T: t, Cluster: cluster}
		c.expect(0, "", "create", "map", "orders")
		c.healthy()
		test(c)
	})
}

// expectLines checks that each pattern matches the start of a line.
func expectLines(t *testing.T, text string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)^" + pattern).MatchString(text) {
			t.Errorf("no line %q in:\n%s", pattern, text)
		}
	}
}

// Gossip declares a node dead after seconds, and forgets it after minutes.
func TestStatusTablesAgreeWithTheVerdict(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulateNamed(t, []string{"ann", "bob", "cid"}, func(c console) {
		c.Crash(2)
		expectLines(c.T, c.expect(4, "Node cid is stopped", "status", "-check"), `cid .* does not answer`, `orders .* 2/3 `)

		time.Sleep(time.Minute)
		if status := c.expect(0, "DEAD", "status"); strings.Contains(status, "desired voters") {
			c.Errorf("the stopped node is shown as a second cause:\n%s", status)
		}

		c.Shutdown(1)
		time.Sleep(12 * time.Minute)
		expectLines(c.T, c.expect(0, "critical", "status"), `bob .* DEAD`, `cid .* DEAD`, `orders .* 1/3 `)
		wait := c.expect(1, "2 nodes are stopped or cut off: bob, cid.", "wait", "-timeout", "10s")
		if strings.Contains(wait, "CRITICAL") || ulid.MatchString(wait) {
			c.Errorf("wait repeats the cause, or shows an ID:\n%s", wait)
		}
	})
}

func TestStatusWithOddNamesAndAFullDisk(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulateNamed(t, []string{"db", "db", "a\u202eb"}, func(c console) {
		status := c.expect(0, "healthy", "status", "-check")
		expectLines(c.T, status, `db \(`+c.nodeID(0), `db \(`+c.nodeID(1), `a\\u202eb `)
		for line := range strings.Lines(status) {
			if len(line) > 80 {
				c.Errorf("this line wraps in a terminal: %q", line)
			}
		}
		c.FillDisk(2, 0)
		time.Sleep(time.Minute)
		c.expect(4, `CRITICAL disk_full on a\u202eb,`, "status", "-check")
	})
}

func TestCheckNamesANodeThatDoesNotReport(t *testing.T) {
	t.Parallel()
	slow := clusterstatus.Node{ID: "N", Name: "bob", State: clusterstatus.Unreachable, Reason: "no answer within 4s"}
	err := verdict(clusterstatus.Cluster{Health: clusterstatus.Warning, Nodes: []clusterstatus.Node{slow}})
	if err == nil || !strings.Contains(err.Error(), "bob unreachable (no answer within 4s)") {
		t.Error(err)
	}
}
