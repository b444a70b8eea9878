package main

import (
	"context"
	"encoding/json"
	"errors"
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
	"github.com/copycat-replication/copycat/structures/kv"
)

// simulateRegions starts a node in each region, named after it. The regions lie on a line, in an order that is not
// alphabetical, with a round trip of 20 ms between neighbors.
func simulateRegions(t *testing.T, test func(c console)) {
	t.Helper()
	regions := []string{"virginia", "ohio", "oregon", "ireland", "tokyo"}
	configure := func(i int, cfg *copycat.Config) {
		cfg.NodeName, cfg.DataCenter, cfg.Profile = regions[i]+"-1", regions[i], copycat.WAN
	}
	virtual.Run(t, virtual.Options{Nodes: len(regions), Configure: configure}, func(t *testing.T, cluster *virtual.Cluster) {
		for a := range regions {
			for b := range a {
				cluster.SetLatency(a, b, time.Duration(a-b)*10*time.Millisecond)
			}
		}
		test(console{T: t, Cluster: cluster})
	})
}

func TestNodesShowsRoundTrips(t *testing.T) {
	long.Medium(t)
	simulateRegions(t, func(c console) {
		c.Stop(0) // it has measured the others without the latency
		noError(c, c.Start(0))
		c.healthy()
		c.Stop(2)
		var nodes, trips strings.Builder
		if code := c.start(c.Context(), []string{"nodes"}, &nodes, &trips); code != 0 || strings.Count(nodes.String(), "\n") != 1+5 {
			t.Errorf("exit code %d; want 0, and only a heading and a line for each node on stdout:\n%s", code, &nodes)
		}
		expectLines(t, trips.String(),
			`DATA CENTER +ROUND TRIP FROM virginia-1\nvirginia +local\nohio +(19|2\d)\.\d ms\nireland +(59|6\d)\.\d ms\ntokyo +(79|8\d)\.\d ms\noregon +unknown\n`)
	})
}

func TestNearestDataCenters(t *testing.T) {
	long.Medium(t)
	simulateRegions(t, func(c console) {
		ctx := c.Context()
		expect := func(cc copycat.CopyCat, within time.Duration, want ...string) {
			t.Helper()
			began := time.Now()
			if got, err := copycat.NearestDataCenters(ctx, cc); !slices.Equal(got, want) || time.Since(began) > within {
				t.Errorf("got %q, %v after %s; want %q within %s", got, err, time.Since(began), want, within)
			}
		}
		expect(c.Node(0), time.Second, "virginia", "ohio", "oregon", "ireland", "tokyo")
		expect(result(copycat.Existing(c.Node(4)))(t), time.Second, "tokyo", "ireland", "oregon", "ohio", "virginia")

		// A node that has just joined has measured nothing, and its own data center has no vote.
		client := c.Add(func(_ int, cfg *copycat.Config) { cfg.DataCenter, cfg.NonVoting = "sydney", true })
		for node := range client {
			c.SetLatency(client, node, time.Duration(client-node)*10*time.Millisecond)
		}
		noError(t, c.Start(client))
		expect(c.Node(client), time.Second, "tokyo", "ireland", "oregon", "ohio", "virginia")

		heal := c.Isolate(1)
		expect(c.Node(0), 4*time.Second, "virginia", "oregon", "ireland", "tokyo", "ohio")
		short, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
		defer cancel()
		if _, err := copycat.NearestDataCenters(short, c.Node(0)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with too little time: %v", err)
		}
		time.Sleep(time.Minute)
		expect(c.Node(0), time.Second, "virginia", "oregon", "ireland", "tokyo", "ohio")
		heal()
		time.Sleep(time.Minute)
		expect(c.Node(0), time.Second, "virginia", "ohio", "oregon", "ireland", "tokyo")

		keeper := result(copycat.KeepOpen(ctx, c.Node(0), func(ctx context.Context, cc copycat.CopyCat) (*kv.Map[int], error) {
			expect(cc, time.Second, "virginia", "ohio", "oregon", "ireland", "tokyo")
			return kv.Open[int](ctx, cc, "orders")
		}))(t)
		noError(t, keeper.Close(ctx))

		stopped := c.Node(0)
		c.Stop(0)
		if _, err := copycat.NearestDataCenters(ctx, stopped); !errors.Is(err, copycat.ErrClosed) {
			t.Errorf("after Shutdown: %v", err)
		}
		if _, err := copycat.NearestDataCenters(ctx, struct{ copycat.CopyCat }{stopped}); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("through a wrapper: %v", err)
		}
	})
}

// voterRegions returns the sorted data centers of the voters of "orders", as its leader knows them.
func (c console) voterRegions() (regions []string) {
	for _, p := range c.Running() {
		if g := c.status(p.Index, "orders"); g.Role == "leader" {
			for _, m := range g.Members {
				if m.Voter {
					regions = append(regions, m.DataCenter)
				}
			}
		}
	}
	slices.Sort(regions)
	return regions
}

func (c console) awaitVotersIn(regions ...string) {
	c.Helper()
	for began := time.Now(); !slices.Equal(c.voterRegions(), regions); time.Sleep(time.Second) {
		if time.Since(began) > 10*time.Minute {
			c.Fatalf("the voters are in %q, want %q", c.voterRegions(), regions)
		}
	}
}

func TestAlterVoterList(t *testing.T) {
	long.Medium(t)
	simulateRegions(t, func(c console) {
		c.expect(0, "", "create", "map", "orders")
		c.expect(2, "only one of", "alter", "-voters-near", "-voters-in", "ohio", "DIR", "orders")
		c.expect(1, `the nearest is "ohio"`, "alter", "-voters-in", "virginia,ohoi", "DIR", "orders")
		c.expect(1, "listed twice", "alter", "-voters-in", "ohio,Ohio", "DIR", "orders")

		c.on(4).expect(0, "its voters prefer tokyo, ireland, oregon, ohio, virginia;", "alter", "-voters-near", "DIR", "orders")
		c.awaitVotersIn("ireland", "oregon", "tokyo")
		c.expect(0, `"voter_data_centers":["virginia","ohio","oregon"]`, "alter", "-json", "-voters-in", "virginia, ohio,oregon", "DIR", "orders")
		c.awaitVotersIn("ohio", "oregon", "virginia")
		c.expect(0, "", "alter", "-learners", "0", "DIR", "orders") // it keeps the list
		time.Sleep(time.Minute)
		expectLines(t, c.expect(0, "", "status", "-check"), `orders +virginia, ohio, oregon +-\n`)
		c.expect(0, "voters prefer virginia, ohio, oregon", "status", "-verbose")

		c.expect(0, "", "alter", "-voters-in", "", "DIR", "orders")
		time.Sleep(time.Second)
		if said := c.expect(0, "", "status"); strings.Contains(said, "VOTERS PREFER") {
			t.Errorf("the list was not cleared:\n%s", said)
		}
	})
}

func TestStatusSaysWhyAVoterListIsNotMet(t *testing.T) {
	long.Medium(t)
	simulateRegions(t, func(c console) {
		list := []string{"virginia", "sydney", "ohio", "oregon"}
		c.expect(0, "", "create", "map", "orders")
		c.expect(0, "", "alter", "-allow-unknown", "-voters-in", strings.Join(list, ","), "DIR", "orders")
		c.awaitVotersIn("ohio", "oregon", "virginia")
		time.Sleep(time.Minute)
		for node := range 3 { // only one of them leads
			expectLines(t, c.on(node).expect(0, "", "status"), `health +warning`, `orders +virginia, sydney, ohio, oregon +.*sydney`)
			var s nodestatus.Status
			noError(t, json.Unmarshal([]byte(c.on(node).expect(0, "", "status", "-json")), &s))
			g := s.Structures[slices.IndexFunc(s.Structures, func(g nodestatus.Structure) bool { return g.Name == "orders" })]
			if !slices.Equal(g.VoterDataCenters, list) || !strings.Contains(g.Waits, "sydney") {
				t.Errorf("node %d has the list %q, and waits for %q", node, g.VoterDataCenters, g.Waits)
			}
		}
		ctx, target := c.Operator(c.Context(), 4)
		var page display.Printer
		statustext.PrintCluster(&page, result(nodestatus.GetCluster.Call(ctx, target, struct{}{}))(t), false)
		expectLines(t, page.String(), `orders +virginia, sydney, ohio, oregon +.*sydney`)
		c.healthy()
	})
}
