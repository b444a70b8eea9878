package copycattest_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

const client = 4 // of the machines of besideAClient

// besideAClient has three founders, which are the peers of a NonVoting client. listed makes the client their peer too.
func besideAClient(t *testing.T, listed bool, test func(*testing.T, *virtual.Cluster)) {
	founders(t, 4, func(i int, cfg *copycat.Config) {
		if cfg.NonVoting = i == client; !cfg.NonVoting {
			cfg.BootstrapExpect = 3
		}
		if cfg.NonVoting || !listed {
			cfg.PeersToContact = cfg.PeersToContact[:3]
		}
	}, test)
}

func openMap(t *testing.T, cc copycat.CopyCat) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if _, err := kv.Open[int](ctx, cc, "map"); err != nil {
		t.Fatal(err)
	}
}

func TestClientAtTheFoundingCreatesThreeVoters(t *testing.T) {
	long.Medium(t)
	for round := range 4 {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			besideAClient(t, false, func(t *testing.T, c *virtual.Cluster) {
				for a := 1; a <= client; a++ {
					for b := 1; b < a; b++ {
						c.SetLatency(a, b, 40*time.Millisecond)
					}
				}
				c.SetLatency(1, client, time.Millisecond)
				var errs []error
				var starts sync.WaitGroup
				starts.Go(func() { errs = startApart(c, 300*time.Millisecond, time.Minute, 1, 2, 3) })
				defer func() { starts.Wait(); expectAll(t, errs, nil) }()
				time.Sleep(time.Duration(round) * 230 * time.Millisecond)
				expectAll(t, startApart(c, 0, time.Minute, client), nil)
				openMap(t, c.Node(client))
				if st, _ := c.Node(client).DataStructureStatus(copycat.NamedID("map")); len(st.Voters) != 3 {
					t.Errorf("the map opens with %d voters", len(st.Voters))
				}
			})
		})
	}
}

func TestClientOfAWipedClusterOnlyDelaysTheFounding(t *testing.T) {
	long.Medium(t)
	for _, listed := range []bool{false, true} {
		t.Run(fmt.Sprint("listed=", listed), func(t *testing.T) {
			besideAClient(t, listed, func(t *testing.T, c *virtual.Cluster) {
				expectAll(t, startApart(c, 0, time.Minute, 1, 2, 3, client), nil)
				old := c.Node(client).Status().ClusterID
				for i := 1; i < client; i++ {
					c.Wipe(i)
				}
				if errs := startApart(c, 0, time.Minute, 1, 2, 3); slices.Contains(errs, nil) {
					t.Fatalf("a wiped node starts beside the old cluster's client: %v", errs)
				}
				c.Wipe(client)
				expectAll(t, startApart(c, 0, 2*time.Minute, 1, 2, 3, client), nil)
				if c.Node(1).Status().ClusterID == old {
					t.Fatal("the wiped nodes have adopted the old cluster's ID")
				}
				openMap(t, c.Node(client))
			})
		})
	}
}

func TestWipedFounderJoinsThroughAClient(t *testing.T) {
	long.Medium(t)
	besideAClient(t, false, func(t *testing.T, c *virtual.Cluster) {
		expectAll(t, startApart(c, 0, time.Minute, 1, 2, 3, client), nil)
		c.Wipe(1)
		c.Config(1).PeersToContact = []string{virtual.Host(client)}
		expectAll(t, startApart(c, 0, time.Minute, 1), nil)
		if got, want := c.Node(1).Status().ClusterID, c.Node(2).Status().ClusterID; got != want {
			t.Errorf("it is in cluster %s, not %s", got, want)
		}
	})
}
