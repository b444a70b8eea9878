package copycattest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// founders adds machines that share one peer list. The rig's own node 0 is no part of it.
func founders(t *testing.T, nodes int, change func(i int, cfg *copycat.Config), test func(*testing.T, *virtual.Cluster)) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		c.Stop(0)
		for range nodes {
			c.Add(func(i int, cfg *copycat.Config) {
				for peer := range nodes {
					cfg.PeersToContact = append(cfg.PeersToContact, virtual.Host(peer+1))
				}
				change(i, cfg)
			})
		}
		test(t, c)
	})
}

func expecting(n int) func(int, *copycat.Config) {
	return func(_ int, cfg *copycat.Config) { cfg.BootstrapExpect = n }
}

// startApart starts nodes one after the other without waiting for them, and returns their errors.
func startApart(c *virtual.Cluster, apart, patience time.Duration, nodes ...int) (errs []error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(len(nodes))*apart+patience)
	defer cancel()
	results := make(chan error)
	for n, i := range nodes {
		time.AfterFunc(time.Duration(n)*apart, func() { results <- c.StartContext(ctx, i) })
	}
	for range nodes {
		errs = append(errs, <-results)
	}
	return errs
}

func expectAll(t *testing.T, errs []error, want error) {
	t.Helper()
	for _, err := range errs {
		if !errors.Is(err, want) {
			t.Fatalf("got %v, want %v for each", errs, want)
		}
	}
}

func oneCluster(t *testing.T, c *virtual.Cluster) string {
	t.Helper()
	running := c.Running()
	for _, p := range running {
		if a, b := p.Node.Status().ClusterID, running[0].Node.Status().ClusterID; a != b {
			t.Fatalf("two clusters: %s and %s", a, b)
		}
	}
	return running[0].Node.Status().ClusterID
}

func TestExpectedNodesStartMinutesApart(t *testing.T) {
	long.Medium(t)
	var log bytes.Buffer // one handler serializes its writes
	founders(t, 4, func(i int, cfg *copycat.Config) {
		if cfg.BootstrapExpect, cfg.NonVoting = 3, i == 4; i == 3 {
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		}
	}, func(t *testing.T, c *virtual.Cluster) {
		expectAll(t, startApart(c, time.Minute, 10*time.Second, 3, 4, 1, 2), nil)
		oneCluster(t, c)
		add(t, c.Node(3), 1)
		if s, _ := c.Node(3).DataStructureStatus(copycat.NamedID("counter")); len(s.Voters) != 3 {
			t.Errorf("the first structure has the voters %v", s.Voters)
		}
		c.Stop(3)
		for _, want := range []string{`waiting_for="` + virtual.Host(2), "this is a new cluster"} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("no %q in:\n%s", want, &log)
			}
		}
	})
}

func TestWipedMajorityFoundsNoSecondCluster(t *testing.T) {
	long.Medium(t)
	founders(t, 5, expecting(5), func(t *testing.T, c *virtual.Cluster) {
		all := []int{1, 2, 3, 4, 5}
		expectAll(t, startApart(c, 0, time.Minute, all...), nil)
		first := oneCluster(t, c)
		c.Stop(4)
		c.Crash(5)
		for _, i := range all[:3] {
			c.Wipe(i)
		}
		expectAll(t, startApart(c, 0, 2*time.Minute, 1, 2, 3), context.DeadlineExceeded)
		expectAll(t, startApart(c, 10*time.Second, time.Minute, 1, 2, 3, 4), nil)
		if again := oneCluster(t, c); again != first {
			t.Errorf("cluster %s became %s", first, again)
		}
		for _, i := range all {
			c.Wipe(i)
		}
		if expectAll(t, startApart(c, 0, time.Minute, all...), nil); oneCluster(t, c) == first {
			t.Error("empty directories have the old cluster")
		}
	})
}

func TestMoreVotersThanExpected(t *testing.T) {
	founders(t, 4, expecting(3), func(t *testing.T, c *virtual.Cluster) {
		errs := startApart(c, 3*time.Second, time.Minute, 1, 2, 3, 4)
		if expectAll(t, errs, copycat.ErrConfig); !strings.Contains(errs[0].Error(), "3 voting nodes are expected, but 4") {
			t.Error(errs[0])
		}
	})
}

// Each node's starts are cut short at random moments after it has listened for members, until it is in a cluster.
func TestInterruptedFoundingMakesOneCluster(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			founders(t, 3, expecting(3), func(t *testing.T, c *virtual.Cluster) {
				results := make(chan error)
				for i := 1; i <= 3; i++ {
					go func() {
						r, err := virtual.Rand(seed, fmt.Sprint(i)), context.DeadlineExceeded
						for try := 0; try < 100 && errors.Is(err, context.DeadlineExceeded); try++ {
							err = startApart(c, 0, virtual.Between(r, 20*time.Second, time.Duration(22+2*try)*time.Second), i)[0]
						}
						results <- err
					}()
				}
				expectAll(t, []error{<-results, <-results, <-results}, nil)
				oneCluster(t, c)
				add(t, c.Node(2), 1)
			})
		})
	}
}

func TestPeersWaitForTheBootstrapNode(t *testing.T) {
	long.Medium(t)
	founders(t, 3, func(i int, cfg *copycat.Config) { cfg.Bootstrap = i == 3 }, func(t *testing.T, c *virtual.Cluster) {
		expectAll(t, startApart(c, 2*time.Second, 2*time.Minute, 1, 2, 3), nil)
		oneCluster(t, c)
	})
}
