//go:build system

package integration

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
)

// siteCluster has one node for each letter of a layout, which names its data center.
type siteCluster struct {
	t       *testing.T
	ctx     context.Context
	configs []*copycat.Config
	nodes   []copycat.CopyCat
}

func startSites(t *testing.T, layout string) *siteCluster {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	c := &siteCluster{t: t, ctx: ctx}
	var peers []string
	for _, site := range layout {
		cfg := testConfig(t, string(site), peers...)
		cfg.ReplaceAfter = 3 * time.Second
		cfg.VoteMoveTimeout = -1 // so that stop stands for the loss of a site
		cc := start(t, cfg)
		c.configs, c.nodes, peers = append(c.configs, cfg), append(c.nodes, cc), append(slices.Clone(peers), cc.Status().GossipAddress)
	}
	for _, cc := range c.nodes {
		waitStatus(t, cc, "all nodes", func(s copycat.Status) bool { return alive(s) == len(layout) })
	}
	return c
}

func (c *siteCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *siteCluster) stop(site string) {
	for i, cfg := range c.configs {
		if cfg.DataCenter == site {
			c.nodes[i].Shutdown()
		}
	}
}

// put opens a map on a node, which creates it if the name is new, and writes to it.
func (c *siteCluster) put(node int, name string, opts ...copycat.AllocationOption) {
	c.t.Helper()
	m, err := kv.Open[string](c.ctx, c.nodes[node], name, kv.WithPlacement(opts...))
	c.must(err)
	_, err = m.Put(c.ctx, "key", "value")
	c.must(errors.Join(err, m.Close(c.ctx)))
}

func TestSitesAreLostInTurn(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startSites(t, "abcabc")
		c.put(0, "orders")
		c.must(c.nodes[0].WaitHealthy(c.ctx))

		c.stop("c")
		c.put(1, "created without c")
		waitStatus(t, c.nodes[0], "a warning that names the structure and the site", func(s copycat.Status) bool {
			return slices.ContainsFunc(s.Conditions, func(k copycat.Condition) bool {
				return k.Kind == copycat.ConditionSiteDependency && strings.Contains(k.Cause.Error(), "orders") && strings.Contains(k.Cause.Error(), "data center")
			})
		})
		c.nodes[2] = start(t, c.configs[2])
		c.nodes[5] = start(t, c.configs[5])
		c.must(c.nodes[2].WaitHealthy(c.ctx)) // it holds no replica of the two yet

		c.stop("a")
		for _, name := range []string{"orders", "created without c", "created without a"} {
			c.put(1, name)
		}
	})
}

func TestTwoSitesNeedOnlyThePreferredOne(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startSites(t, "bbbaa")
		c.put(0, "orders", copycat.WithPreferredDataCenter("a"))
		c.must(c.nodes[3].WaitHealthy(c.ctx))
		c.stop("b")
		c.put(3, "orders")
		c.put(4, "created without b")
	})
}

func TestPrimaryDataCenterSwitchesOver(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startSites(t, "aabb")
		c.put(0, "orders")
		if err := copycat.SetPrimaryDataCenter(c.ctx, c.nodes[0], "x"); !errors.Is(err, copycat.ErrInvalidOptions) {
			t.Errorf("an unknown data center: %v", err)
		}
		for _, site := range []string{"a", "", "B"} {
			c.must(copycat.SetPrimaryDataCenter(c.ctx, c.nodes[1], site))
			for i, cc := range c.nodes {
				if got, err := copycat.PrimaryDataCenter(c.ctx, cc); err != nil || got != strings.ToLower(site) {
					t.Errorf("node %d: the primary is %q, %v; want %q", i, got, err, site)
				}
			}
		}
		c.put(0, "created in a")
		for _, st := range c.nodes[0].Status().Structures {
			if st.Name == "created in a" && st.LeaderDataCenter != "b" {
				t.Errorf("its first leader is in %q", st.LeaderDataCenter)
			}
		}
		c.stop("a")
		for _, name := range []string{"orders", "created in a", "created without a"} {
			c.put(2, name)
		}
	})
}
