//go:build system

package scale

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// simulatePods runs three voting nodes and some pods that hold one map, with a key and the WAN profile.
func simulatePods(t *testing.T, pods int, singlePort bool, test func(*testing.T, *virtual.Cluster)) {
	virtual.Run(t, virtual.Options{Nodes: voters + pods, Configure: func(i int, cfg *copycat.Config) {
		cfg.Logger, cfg.Profile, cfg.ClusterKey = slog.New(slog.DiscardHandler), copycat.WAN, []byte("0123456789abcdef")
		cfg.DataCenter, cfg.NonVoting, cfg.SinglePort = []string{"a", "b", "c"}[i%voters], i >= voters, singlePort
	}}, func(t *testing.T, c *virtual.Cluster) {
		for pod := voters; pod < c.Len(); pod++ {
			put(t, c.Node(pod))
		}
		test(t, c)
	})
}

func withEachKindOfPort(t *testing.T, pods int, test func(*testing.T, *virtual.Cluster)) {
	for name, singlePort := range map[string]bool{"one port": true, "two ports": false} {
		t.Run(name, func(t *testing.T) { simulatePods(t, pods, singlePort, test) })
	}
}

func TestConnectionsFollowTheNumberOfPods(t *testing.T) {
	long.Only(t)
	const pods = 12
	withEachKindOfPort(t, pods, func(t *testing.T, c *virtual.Cluster) {
		expectFew := func(when string, perPod int) {
			ends, _ := c.Net.Open()
			if t.Logf("%s: %d connections", when, ends/2); ends/2 > pods*perPod {
				t.Errorf("%s, %d pods have %d connections", when, pods, ends/2)
			}
		}
		time.Sleep(80 * time.Second)
		expectFew("beside the voting nodes", 24) // each pair of pods would add at least two
		began := time.Now()
		for voter := range voters {
			c.Kill(voter)
		}
		time.Sleep(150 * time.Second)
		expectFew("without them", 7)
		for pod := voters; pod < c.Len(); pod++ {
			for _, n := range c.Node(pod).Status().Nodes {
				if n.NonVoting && (!n.Alive || n.Since.After(began)) {
					t.Errorf("pod %d has taken %s for dead", pod, n.NodeID)
				}
			}
		}
	})
}

func TestPodsThatLeaveTogetherAreNotShownAsFailed(t *testing.T) {
	long.Medium(t)
	const pods, staying = 10, voters + 3
	withEachKindOfPort(t, pods, func(t *testing.T, c *virtual.Cluster) {
		time.Sleep(10 * time.Second)
		began := time.Now()
		var leaves sync.WaitGroup
		for pod := staying; pod < c.Len(); pod++ {
			leaves.Go(func() {
				if err := c.Node(pod).Leave(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		leaves.Wait()
		if took := time.Since(began); took >= 3*time.Second {
			t.Errorf("Leave took %v", took)
		}
		time.Sleep(time.Second)
		for i := range staying {
			isLeft := func(n copycat.NodeStatus) bool { return n.Leaving && !n.Alive }
			if others := slices.DeleteFunc(c.Node(i).Status().Nodes, isLeft); len(others) != staying {
				t.Errorf("node %d does not show all of them as left: %+v", i, others)
			}
		}
	})
}

func TestSurveyWaitsOnlyOnceForADeadPod(t *testing.T) {
	withEachKindOfPort(t, 2, func(t *testing.T, c *virtual.Cluster) {
		dead := c.Node(voters + 1).Status().NodeID
		c.Crash(voters + 1)
		n, err := node.Of(c.Node(voters))
		check(t, err)
		began := time.Now()
		survey, err := n.Survey()
		check(t, err)
		if took := time.Since(began); took >= 5*time.Second {
			t.Errorf("the survey took %v", took)
		}
		for _, peer := range survey.Peers {
			if isDown := errors.Is(peer.Err, clusterstatus.ErrDown); isDown != (peer.Node.ID == dead) {
				t.Errorf("node %s: %v", peer.Node.ID, peer.Err)
			}
		}
	})
}

func TestPodThatStartsWithoutVotingNodesLearnsThePrimaryFromPods(t *testing.T) {
	long.Medium(t)
	simulatePods(t, 3, false, func(t *testing.T, c *virtual.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if err := copycat.SetPrimaryDataCenter(ctx, c.Node(0), "b"); err != nil {
			t.Fatal(err)
		}
		for voter := range voters {
			c.Kill(voter)
		}
		c.Stop(voters)
		if err := c.Start(voters); err != nil {
			t.Fatal(err)
		}
		if name, err := copycat.PrimaryDataCenter(ctx, c.Node(voters)); name != "b" || err != nil {
			t.Errorf("the primary data center is %q: %v", name, err)
		}
	})
}
