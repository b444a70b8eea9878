package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/statustext"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/sharded"
)

func TestDrainNeedsTheOtherVotersWord(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, fault := range map[string]func(c *virtual.Cluster, node int){
		"stopped": (*virtual.Cluster).Stop,
		"crashed": (*virtual.Cluster).Crash,
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, "a a a", func(c console) {
				openMap(c, c.Node(0), "orders")
				c.healthy()
				c.on(1).expect(0, ": drained", "drain") // so that it leads nothing
				fault(c.Cluster, 2)
				c.on(1).expect(1, c.nodeID(2)+"] do not confirm", "drain", "-timeout", "1ms")
				c.on(1).expect(1, "not safe to stop", "drain", "-timeout", "20s")
				noError(c, c.Start(2))
				c.on(1).expect(0, ": drained", "drain")
			})
		})
	}
}

func TestDrainedNodesMayNotVote(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "east east north north west west", func(c console) {
		openMap(c, c.Node(0), "old")
		c.healthy()
		c.expect(0, ": drained", "drain", "-dc", "west")
		c.expect(1, "all are drained", "primary", "-set", "west")
		c.on(4).expect(0, ": drained", "drain", "-dc", "west") // so that node 4 knows of node 5
		openMap(c, c.Node(4), "new")
		if voters := c.status(4, "new").Voters; len(voters) != 3 || slices.Contains(voters, c.nodeID(4)) || slices.Contains(voters, c.nodeID(5)) {
			c.Errorf("a new structure has the voters %v", voters)
		}
		time.Sleep(20 * time.Second)
		c.healthy()
	})
	simulate(t, "a b c", func(c console) {
		c.on(2).expect(0, ": drained", "drain")
		openMap(c, c.Node(2), "new")
		if g := c.status(2, "new"); len(g.Voters) != 3 || g.Leader == c.nodeID(2) {
			c.Errorf("without a spare node, a new structure has the voters %v and the leader %s", g.Voters, g.Leader)
		}
		c.healthy()
	})
}

func TestMovesOfLeadersNeedAQuorum(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a b c", func(c console) {
		openMap(c, c.Node(0), "orders")
		c.healthy()
		c.expect(0, "leads orders", "move-leader", "orders", c.nodeID(0))
		time.Sleep(10 * time.Second) // the group quiesces
		heal := c.Isolate(0)
		c.expect(1, "", "move-leader", copycat.NamedID("orders").String(), c.nodeID(0), "-timeout", "10s")
		heal()
	})
	simulate(t, "a a a b c", func(c console) {
		noError(c, c.Node(0).CreateDataStructure(c.Context(), copycat.NamedID("local"), copycat.WithPinnedDataCenters("a")))
		c.healthy()
		c.expect(0, "is a", "primary", "-set", "a")
		c.Stop(1)
		c.Stop(2)
		time.Sleep(20 * time.Second)
		c.expect(1, "have no quorum", "primary", "-set", "a")
	})
}

func TestAlterChecksDataCenters(t *testing.T) {
	t.Parallel()
	simulate(t, "oslo oslo oslo bergen edge-", func(c console) {
		openMap(c, c.Node(0), "orders")
		c.expect(1, `"bregen", and the nearest is "bergen"`, "alter", "orders", "-pin", "oslo,bregen")
		c.expect(1, "-allow-unknown", "alter", "orders", "-prefer", "olso")
		c.expect(1, "no voting node", "alter", "orders", "-prefer", "edge")
		c.expect(1, "no voting node", "alter", "orders", "-pin", "edge")
		if o := c.status(0, "orders").Options; len(o.PinnedDataCenters) > 0 || o.PreferredDataCenter != "" {
			c.Errorf("the options are %+v", o)
		}
		c.expect(0, "altered", "alter", "orders", "-pin", "Oslo, bergen,edge")
		c.expect(0, "altered", "alter", "orders", "-pin", "oslo,tromso", "-allow-unknown")

		c.expect(1, "copycat alter: invalid options", "alter", "orders", "-voters", "2")
		ctx, dir := c.Operator(c.Context(), 0)
		if _, err := nodestatus.Alter.Call(ctx, dir, nodestatus.Alteration{Structure: *copycat.NamedID("orders"), Voters: new(2)}); !errors.As(err, new(nodestatus.Refusal)) {
			c.Errorf("an invalid option is no refusal: %v", err)
		}
	})
}

func TestGetTellsAnAbsentKeyFromAnOutage(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a a a", func(c console) {
		result(openMap(c, c.Node(0), "orders").Put(c.Context(), "empty", ""))(c)
		c.healthy()
		c.expect(0, `"found":true`, "get", "orders", "empty", "-json", "-absent-code", "5")
		c.expect(1, `"found":false`, "get", "orders", "absent", "-json")
		c.expect(5, "key not found", "get", "orders", "absent", "-absent-code", "5")
		c.expect(0, "", "get", "orders", "absent", "-absent-code", "0")
		c.expect(2, "0 to 125", "get", "orders", "absent", "-absent-code", "256")
		c.expect(1, "the nearest", "get", "ordrs", "absent", "-absent-code", "5")
		c.Stop(1)
		c.Stop(2)
		if out := c.expect(1, "quorum", "get", "orders", "absent", "-json", "-absent-code", "5"); out != "" {
			c.Errorf("during an outage it prints %q", out)
		}
	})
}

func TestInterruptedAlterOfAStore(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a a a", func(c console) {
		result(sharded.Open[string](c.Context(), c.Node(0), "users", sharded.WithShards(4)))(c)
		c.healthy()
		voters := func() (all []int) {
			for i := range 4 {
				all = append(all, c.status(0, fmt.Sprint("users/shard/", i)).Options.Voters)
			}
			return append(all, c.status(0, "users").Options.Voters)
		}
		for limit := time.Millisecond; !slices.Contains(voters(), 5); limit += time.Millisecond {
			ctx, cancel := context.WithTimeout(c.Context(), limit)
			err := c.Node(0).AlterDataStructure(ctx, copycat.NamedID("users"), copycat.WithVoters(5))
			if cancel(); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "repeat it") {
				c.Fatalf("after %v: %v", limit, err)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(20 * time.Second)
		for node := range 3 {
			c.on(node).expect(0, "partly_altered", "status")
		}
		c.expect(0, "altered", "alter", "users", "-voters", "5")
		time.Sleep(time.Second)
		if slices.Contains(voters(), 3) || strings.Contains(c.expect(0, "", "status"), "partly_altered") {
			c.Errorf("after the repetition the voters are %v, or the condition remains", voters())
		}
	})
}

func TestRestoredStoreIsReadable(t *testing.T) {
	t.Parallel()
	simulate(t, "a", func(c console) {
		s := result(sharded.Open[string](c.Context(), c.Node(0), "users", sharded.WithShards(2)))(c)
		result(s.Put(c.Context(), "k", "v"))(c)
		noError(c, s.Grow(c.Context(), 3))
		c.input = c.expect(0, "backed up", "backup", "-")
		unnamed := copycat.NamedID("any other ID").String()
		for _, name := range []string{"yesterday", unnamed} {
			c.expect(0, "restored", "restore", "-structure", "users", "-as", name, "-", "DIR")
			c.expect(0, "v\n", "get", name, "k")
			c.expect(0, "put", "put", name, "l", "w")
			c.expect(0, "k\nl\n", "keys", name)
		}
		result(sharded.Open[string](c.Context(), c.Node(0), "yesterday"))(c)
		c.expect(0, "k\tv\nl\tw\n", "keys", "yesterday", "-values")
	})
}

func TestLeaveIsNoFailure(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a a a a", func(c console) {
		c.Config(3).NodeName = "retiree"
		c.Stop(3)
		noError(c, c.Start(3))
		time.Sleep(5 * time.Second)
		c.on(3).expect(0, "has left", "leave", "-yes")
		time.Sleep(5 * time.Second)
		ctx, dir := c.Operator(c.Context(), 0)
		var out display.Printer
		statustext.PrintCluster(&out, result(nodestatus.GetCluster.Call(ctx, dir, struct{}{}))(c), false)
		page := out.String()
		if !regexp.MustCompile(`node left +retiree`).MatchString(page) {
			c.Errorf("the status is\n%s", page)
		}
	})
}
