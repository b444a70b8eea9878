package copycat_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// clusterConfig is the README's configuration for three machines.
func clusterConfig(address string) *copycat.Config {
	config := copycat.DefaultConfig()
	config.Hostname = address // this machine's, such as "10.0.0.1"
	config.PeersToContact = []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
	config.BootstrapExpect = 3
	return config
}

// inSimulation replaces a sample's addresses with those of the simulated machines, and silences its log.
// Every other setting stays as the manual prints it, above all the ports.
func inSimulation(sample *copycat.Config, addresses []string) *copycat.Config {
	sample.Hostname = virtual.Host(slices.Index(addresses, sample.Hostname))
	for i, peer := range sample.PeersToContact {
		sample.PeersToContact[i] = virtual.Host(slices.Index(addresses, peer))
	}
	sample.Logger = slog.New(slog.DiscardHandler)
	return sample
}

func TestReadmeConfigurationFormsACluster(t *testing.T) {
	t.Parallel()
	addresses, configured := clusterConfig("").PeersToContact, 0
	copycattest.Simulate(t, len(addresses), func(t *testing.T, c *copycattest.Simulation) {
		for node := range addresses {
			if s := c.Node(node).Status(); s.ClusterID != c.Node(0).Status().ClusterID || len(s.Nodes) != len(addresses) {
				t.Errorf("node %d is in cluster %s, with %d nodes", node, s.ClusterID, len(s.Nodes))
			}
		}
	}, func(c *copycat.Config) {
		*c = *inSimulation(clusterConfig(addresses[configured]), addresses)
		configured++
	})
}

// Nodes with the zero ports of a Config literal dial one another at a port where none listens.
func TestRandomPortsAreNamedInTheError(t *testing.T) {
	t.Parallel()
	for expect, want := range map[int]error{0: copycat.ErrNoCluster, 3: context.DeadlineExceeded} {
		virtual.RunEmpty(t, func(t *testing.T, c *virtual.Cluster) {
			node := c.Add(func(_ int, cfg *copycat.Config) {
				cfg.CopyCatPort, cfg.GossipPort, cfg.BootstrapExpect = 0, 0, expect
				cfg.PeersToContact = []string{virtual.Host(0), virtual.Host(1), virtual.Host(2)}
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := c.StartContext(ctx, node); !errors.Is(err, want) || !strings.Contains(err.Error(), "GossipPort is 0") {
				t.Errorf("with BootstrapExpect %d: %v", expect, err)
			}
		})
	}
}
