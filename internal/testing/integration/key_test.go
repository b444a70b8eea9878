//go:build system

package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

// TestClusterKeyChanges changes the key of a running cluster with three rolling
// restarts, as docs/operations/security.md says: after each restart of a node all go on, though
// some have one key and some the other.
func TestClusterKeyChanges(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		before, after := []byte("0123456789abcdef"), []byte("fedcba9876543210")
		configs := make([]*copycat.Config, 3)
		nodes := make([]copycat.CopyCat, 3)
		for i := range nodes {
			configs[i] = testConfig(t, fmt.Sprint("dc", i))
			configs[i].ClusterKey = before
			if i > 0 {
				configs[i].PeersToContact = []string{nodes[0].Status().GossipAddress}
			}
			nodes[i] = start(t, configs[i])
		}
		l := newList(t, nodes[0], sampleID)
		l.Propose <- []byte("begin")
		l.WaitFor(1)
		changes := 1
		for _, keys := range []struct {
			own   []byte
			other [][]byte
		}{{before, [][]byte{after}}, {after, [][]byte{before}}, {after, nil}} {
			for i, cfg := range configs {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				for _, n := range nodes {
					if err := n.WaitHealthy(ctx); err != nil {
						t.Fatal(err)
					}
				}
				cancel()
				nodes[i].Shutdown()
				cfg.ClusterKey, cfg.OtherClusterKeys = keys.own, keys.other
				nodes[i] = start(t, cfg)
				waitStatus(t, nodes[i], "three nodes alive", func(s copycat.Status) bool { return alive(s) == len(nodes) })
				l := newList(t, nodes[i], sampleID)
				l.Propose <- fmt.Append(nil, changes)
				changes++
				l.WaitFor(changes)
			}
		}
	})
}
