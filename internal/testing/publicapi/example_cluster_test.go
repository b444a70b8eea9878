package publicapi

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// clusterConfig is the README's configuration for three machines.
func clusterConfig(address string) (*copycat.Config, error) {
	config := copycat.DefaultConfig()
	config.Hostname = address // this machine's, such as "10.0.0.1"
	config.PeersToContact = []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
	config.BootstrapExpect = 3
	err := config.LoadCredentials(copycat.CredentialFiles{ClusterKey: "cluster.key"})
	return config, err
}

// withKeyFile moves the test to a directory that holds a cluster.key, as copycat keygen writes it.
func withKeyFile(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("cluster.key", []byte(strings.Repeat("5a", 32)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

// mustStart returns a check that a sample would start on real machines. A simulation would not demand its key.
func mustStart(t *testing.T) func(*copycat.Config, error) *copycat.Config {
	return func(sample *copycat.Config, err error) *copycat.Config {
		t.Helper()
		if err := errors.Join(err, (*nodeconfig.Config)(sample).CheckExposure(sample.Hostname)); err != nil {
			t.Fatal(err)
		}
		return sample
	}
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
	withKeyFile(t)
	addresses, configured := mustStart(t)(clusterConfig("")).PeersToContact, 0
	copycattest.Simulate(t, len(addresses), func(t *testing.T, c *copycattest.Simulation) {
		for node := range addresses {
			if s := c.Node(node).Status(); s.ClusterID != c.Node(0).Status().ClusterID || len(s.Nodes) != len(addresses) {
				t.Errorf("node %d is in cluster %s, with %d nodes", node, s.ClusterID, len(s.Nodes))
			}
		}
	}, func(c *copycat.Config) {
		*c = *inSimulation(mustStart(t)(clusterConfig(addresses[configured])), addresses)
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
