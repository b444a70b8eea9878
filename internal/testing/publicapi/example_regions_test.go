package publicapi

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
)

// This file compiles and runs the code of docs/operations/regions.md.

func regionConfig(region, address string) (*copycat.Config, error) {
	cfg := copycat.DefaultConfig()
	cfg.CopyCatDataDir = "/var/lib/orders"
	cfg.Hostname = address  // such as "10.1.0.1"
	cfg.DataCenter = region // such as "virginia"
	cfg.Profile = copycat.WAN
	cfg.PeersToContact = []string{"10.1.0.1", "10.2.0.1", "10.3.0.1", "10.4.0.1", "10.5.0.1"}
	cfg.BootstrapExpect = 5
	cfg.Logger = slog.Default()
	err := cfg.LoadCredentials(copycat.CredentialFiles{ClusterKey: "cluster.key"})
	return cfg, err
}

func openOrders(ctx context.Context, cc copycat.CopyCat) (*kv.Map[int], error) {
	near, err := copycat.NearestDataCenters(ctx, cc) // virginia, ohio, oregon, ireland, tokyo
	if err != nil {
		return nil, err
	}
	return kv.Open[int](ctx, cc, "orders", kv.WithPlacement(copycat.WithVoterDataCenters(near...)))
}

func moveOrdersHere(ctx context.Context, cc copycat.CopyCat) error {
	near, err := copycat.NearestDataCenters(ctx, cc) // tokyo, oregon, ohio, virginia, ireland
	if err != nil {
		return err
	}
	return cc.AlterDataStructure(ctx, copycat.NamedID("orders"), copycat.WithVoterDataCenters(near...))
}

// TestFiveRegions plays the page's table of events, in virtual time.
func TestFiveRegions(t *testing.T) {
	long.Medium(t)
	withKeyFile(t)
	const virginia, ohio, tokyo = 0, 1, 4
	regions := []string{"virginia", "ohio", "oregon", "ireland", "tokyo"}
	milliseconds := [][]time.Duration{{}, {12}, {65, 50}, {70, 80, 120}, {150, 135, 100, 200}}
	addresses, configured := mustStart(t)(regionConfig("", "")).PeersToContact, 0
	configure := func(c *copycat.Config) {
		*c = *inSimulation(mustStart(t)(regionConfig(regions[configured], addresses[configured])), addresses)
		configured++
	}
	copycattest.Simulate(t, len(regions), func(t *testing.T, c *copycattest.Simulation) {
		for a, trips := range milliseconds {
			for b, trip := range trips {
				c.SetLatency(a, b, trip*time.Millisecond/2)
			}
		}
		time.Sleep(30 * time.Second) // the nodes replace the round trips that they measured without latency
		home := virginia
		orders, err := openOrders(t.Context(), c.Node(home))
		if err != nil {
			t.Fatal(err)
		}
		// expect puts each second, until the voters and the latency are as given or its patience ends.
		expect := func(patience time.Duration, wantMillis int, wantVoters ...string) {
			t.Helper()
			for end := time.Now().Add(patience); ; time.Sleep(time.Second) {
				began := time.Now()
				if _, err := orders.Put(t.Context(), "tea", 2); err != nil {
					t.Fatal(err)
				}
				took, voters := time.Since(began), ordersVoters(c.Node(home))
				if slices.Equal(voters, wantVoters) && (took-time.Duration(wantMillis)*time.Millisecond).Abs() < 3*time.Millisecond {
					return
				}
				if time.Now().After(end) {
					t.Fatalf("a put takes %v with voters in %v, want %d ms and %v", took, voters, wantMillis, wantVoters)
				}
			}
		}
		expect(0, 12, "ohio", "oregon", "virginia")

		c.Crash(ohio)
		expect(0, 65, "ohio", "oregon", "virginia")
		expect(3*time.Minute, 65, "ireland", "oregon", "virginia")
		c.Start(ohio)
		expect(5*time.Minute, 12, "ohio", "oregon", "virginia")

		home = tokyo
		if orders, err = openOrders(t.Context(), c.Node(home)); err != nil {
			t.Fatal(err)
		}
		expect(time.Minute, 162, "ohio", "oregon", "virginia")
		if err := moveOrdersHere(t.Context(), c.Node(home)); err != nil {
			t.Fatal(err)
		}
		expect(5*time.Minute, 100, "ohio", "oregon", "tokyo")
	}, configure)
}

// ordersVoters returns the sorted data centers of the map's voters.
func ordersVoters(cc copycat.CopyCat) (centers []string) {
	orders, _ := cc.DataStructureStatus(copycat.NamedID("orders"))
	for _, node := range cc.Status().Nodes {
		if slices.Contains(orders.Voters, node.NodeID) {
			centers = append(centers, node.DataCenter)
		}
	}
	slices.Sort(centers)
	return centers
}
