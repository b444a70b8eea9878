package admin

import (
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// advised is a cluster with the map "orders", whose operator follows the page of node a.
type advised struct {
	*virtual.Cluster
	t *testing.T
}

func letter(i int, cfg *copycat.Config) { cfg.NodeName = string(rune('a' + i)) }

// withAdvice starts one node for each of some data centers.
func withAdvice(t *testing.T, sites string, test func(advised)) {
	long.Medium(t)
	t.Parallel()
	dataCenters := strings.Fields(sites)
	configure := func(i int, cfg *copycat.Config) {
		letter(i, cfg)
		cfg.DataCenter = dataCenters[i]
	}
	virtual.Run(t, virtual.Options{Nodes: len(dataCenters), Configure: configure}, func(t *testing.T, cluster *virtual.Cluster) {
		c := advised{cluster, t}
		c.write(0)
		time.Sleep(time.Minute)
		c.awaitHealthy()
		test(c)
	})
}

func (c advised) ctx() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	c.t.Cleanup(cancel)
	return ctx
}

func (c advised) write(node int) {
	c.t.Helper()
	orders := modelrig.Must(kv.Open[string](c.ctx(), c.Node(node), "orders"))(c.t)
	modelrig.Must(orders.Put(c.ctx(), "key", "value"))(c.t)
	must(c.t, orders.Close(c.ctx()))
}

func (c advised) page(node int) (status clusterstatus.Cluster) {
	c.t.Helper()
	must(c.t, json.Unmarshal(request(Handler(c.Node(node)), "GET", "/status.json", "").Body.Bytes(), &status))
	return status
}

func (c advised) await(what string, holds func(clusterstatus.Cluster) bool) clusterstatus.Cluster {
	c.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) {
		if status := c.page(0); holds(status) {
			return status
		} else if time.Now().After(deadline) {
			c.t.Fatalf("no %s: the cause is %+v, the conditions are %+v, and the events %+v", what, status.Cause, status.Conditions, status.Events)
		}
	}
}

func (c advised) awaitHealthy() clusterstatus.Cluster {
	c.t.Helper()
	return c.await("healthy cluster", func(s clusterstatus.Cluster) bool { return s.Health == clusterstatus.Healthy })
}

// expectCause returns the text and the remedy of the cause on a node's page.
func (c advised) expectCause(node int, says, omits []string) string {
	c.t.Helper()
	cause := c.page(node).Cause
	if cause == nil {
		c.t.Fatal("the page names no cause")
	}
	text := cause.Text + " " + cause.Remedy
	c.t.Log(text)
	has := func(part string) bool { return strings.Contains(text, part) }
	if slices.ContainsFunc(says, func(part string) bool { return !has(part) }) || slices.ContainsFunc(omits, has) {
		c.t.Fatalf("the cause must have %q, and lack %q", says, omits)
	}
	return text
}

// stopTwoOfFive adds two nodes in new data centers, stops b and c, and returns the advice.
func (c advised) stopTwoOfFive() string {
	for range 2 {
		must(c.t, c.Start(c.Add(letter)))
	}
	time.Sleep(15 * time.Second)
	c.Stop(1)
	c.Stop(2)
	time.Sleep(20 * time.Second)
	return c.expectCause(0, []string{"remove-node -node", "heals by itself"}, []string{"add a new node"})
}

func TestAdvisedRemovalsHealTheCluster(t *testing.T) {
	withAdvice(t, "berlin paris lisbon", func(c advised) {
		for _, command := range regexp.MustCompile(`remove-node -node (\w+)`).FindAllStringSubmatch(c.stopTwoOfFive(), -1) {
			must(c.t, copycat.RemoveNode(c.ctx(), c.Node(0), command[1]))
		}
		status := c.awaitHealthy()
		c.write(0)
		if !slices.ContainsFunc(status.Events, func(e clusterstatus.Event) bool { return e.Kind == "vote moved" && e.ByNodeName != "" }) {
			c.t.Errorf("the events lack the vote that the stop of c has moved: %+v", status.Events)
		}
		for _, e := range status.Events {
			if e.Node != "" && e.NodeName == "" {
				c.t.Errorf("an event lacks the name of its node: %+v", e)
			}
		}
	})
}

func TestClusterHealsAtTheAdvisedTime(t *testing.T) {
	withAdvice(t, "berlin paris lisbon", func(c advised) {
		wait := modelrig.Must(time.ParseDuration(regexp.MustCompile(`in about (\w+)`).FindStringSubmatch(c.stopTwoOfFive())[1]))(c.t)
		const margin = 10 * time.Second
		time.Sleep(wait - margin)
		before := c.page(0).Totals
		time.Sleep(2 * margin)
		if after := c.page(0).Totals; before.Degraded == 0 || after.Degraded+after.Unavailable > 0 {
			c.t.Errorf("before the advised time: %+v, and after it: %+v", before, after)
		}
	})
}

func TestReplacedDiskIsNotAdvisedToStart(t *testing.T) {
	withAdvice(t, "berlin paris lisbon", func(c advised) {
		discarded := c.Node(2).Status().NodeID
		c.Stop(2)
		c.Wipe(2)
		must(c.t, c.Start(2))
		c.awaitHealthy()
		c.Stop(2)
		for range 3 {
			c.expectCause(0, []string{"Start or reconnect c"}, []string{discarded, "2 nodes"})
			if down := slices.DeleteFunc(c.page(0).Nodes, func(n clusterstatus.Node) bool { return n.State != clusterstatus.Unreachable }); len(down) != 1 {
				c.t.Errorf("unreachable: %+v", down)
			}
			time.Sleep(30 * time.Second)
		}
		must(c.t, c.Start(2))
		c.awaitHealthy()
	})
}

func TestWaitingMinorityFollowsItsAdvice(t *testing.T) {
	for name, follow := range map[string]func(advised){
		"start": func(c advised) {
			c.Restart(0)
			c.Restart(1)
		},
		"promote": func(c advised) {
			modelrig.Must(copycat.Promote(c.ctx(), c.Node(2), copycat.PromoteOptions{}))(c.t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAdvice(t, "berlin berlin paris", func(c advised) {
				for node := range 3 {
					c.Kill(node)
				}
				must(c.t, c.Start(2))
				time.Sleep(30 * time.Second)
				c.expectCause(2, []string{"has restarted", "Start or reconnect", "promote", "recover"}, []string{"resume", "remove-node"})
				follow(c)
				c.write(2)
			})
		})
	}
}

func TestElectionIsNotAdvisedToRecover(t *testing.T) {
	withAdvice(t, "berlin paris lisbon", func(c advised) {
		leaderID := c.page(0).Structures[0].Leader
		leader := slices.IndexFunc(c.Running(), func(p *virtual.Process) bool { return p.Node.Status().NodeID == leaderID })
		c.Kill(leader)
		for range 20 {
			if cause := c.page((leader + 1) % 3).Cause; cause != nil && strings.Contains(cause.Remedy, "recover") {
				c.t.Fatalf("%+v", cause)
			}
			time.Sleep(200 * time.Millisecond)
		}
		c.write((leader + 1) % 3)
	})
}
