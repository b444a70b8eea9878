//go:build system

package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// runNamed starts two named nodes, and adds the machine of a third.
func runNamed(t *testing.T, test func(t *testing.T, c *virtual.Cluster, added int)) {
	t.Helper()
	named := func(i int, cfg *copycat.Config) {
		cfg.SinglePort, cfg.Hostname, cfg.BindAddress = true, fmt.Sprintf("n%d.cluster.test", i), virtual.Host(i)
	}
	virtual.Run(t, virtual.Options{Nodes: 2, Configure: named}, func(t *testing.T, c *virtual.Cluster) { test(t, c, c.Add(named)) })
}

func TestNodeThatNoPeerReachesByNameDoesNotStart(t *testing.T) {
	t.Parallel()
	for name, resolvesItself := range map[string]bool{"nobody resolves it": false, "only the node resolves it": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runNamed(t, func(t *testing.T, c *virtual.Cluster, added int) {
				repair := c.FailLookups("the new name", 0, func(from, to int) bool { return to == added && (from != added || !resolvesItself) })
				refused := func() {
					err := c.Start(added)
					if !errors.Is(err, copycat.ErrConfig) {
						t.Fatalf("got %v", err)
					}
					quotesPeer := strings.Contains(err.Error(), `reports "`) && strings.Contains(err.Error(), "lookup n2.cluster.test")
					if !quotesPeer || strings.Contains(err.Error(), "does not resolve") == resolvesItself {
						t.Errorf("got %v", err)
					}
				}
				refused()
				refused() // as a supervisor restarts it
				repair()
				noErrors(t, c.Start(added))
				waitStatus(t, c.Node(added), "three healthy nodes", func(s copycat.Status) bool { return alive(s) == 3 && len(s.Conditions) == 0 })
			})
		})
	}
}

func TestNodeThatOnlyCannotResolveItselfStartsAtOnce(t *testing.T) {
	t.Parallel()
	runNamed(t, func(t *testing.T, c *virtual.Cluster, added int) {
		c.FailLookups("the own name", 0, func(from, to int) bool { return from == to })
		began := time.Now()
		noErrors(t, c.Start(added))
		if took := time.Since(began); took > 500*time.Millisecond {
			t.Errorf("the start took %s", took)
		}
		for i := range c.Len() {
			c.Stop(i)
		}
		for i := range c.Len() { // the first finds no peer to ask
			noErrors(t, c.Start(i))
		}
	})
}

func TestNodeWaitsForANameThatComesLate(t *testing.T) {
	t.Parallel()
	runNamed(t, func(t *testing.T, c *virtual.Cluster, added int) {
		const late = 20 * time.Second
		time.AfterFunc(late, c.FailLookups("the new name", 0, func(_, to int) bool { return to == added }))
		began := time.Now()
		noErrors(t, c.Start(added))
		if took := time.Since(began); took < late {
			t.Errorf("the node has started after %s, before a peer could reach it", took)
		}
	})
}
