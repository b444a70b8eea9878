package admin

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// await surveys the cluster, with a new handler each time, until the condition holds.
func await(t *testing.T, cc copycat.CopyCat, query string, condition func(clusterstatus.Cluster) bool) (c clusterstatus.Cluster) {
	t.Helper()
	if !eventually(func() bool {
		c = clusterstatus.Cluster{}
		must(t, json.Unmarshal(request(Handler(cc), "GET", "/status.json?"+query, "").Body.Bytes(), &c))
		return condition(c)
	}) {
		t.Fatalf("the status stayed %+v", c)
	}
	return c
}

func createPinned(t *testing.T, cc copycat.CopyCat, name, dataCenter string) {
	t.Helper()
	must(t, cc.CreateDataStructure(t.Context(), copycat.NamedID(name), copycat.WithVoters(1), copycat.WithPinnedDataCenters(dataCenter)))
}

func createMany(t *testing.T, cc copycat.CopyCat, n int) {
	t.Helper()
	var creations errgroup.Group
	creations.SetLimit(32)
	for i := range n {
		creations.Go(func() error { return cc.CreateDataStructure(t.Context(), copycat.NamedID(fmt.Sprint("structure-", i))) })
	}
	must(t, creations.Wait())
}

func TestStatusWhileNodesFail(t *testing.T) {
	modelrig.Simulate(t, 3, func(_ context.Context, t *testing.T, cluster *modelrig.Cluster) {
		nodes := cluster.Nodes
		createPinned(t, nodes[0], "remote", "dc3")
		c := await(t, nodes[0], "q=remote", func(c clusterstatus.Cluster) bool {
			return c.Health == clusterstatus.Healthy && len(c.Links) == 3 && c.Matched == 1 &&
				slices.Equal(c.DataCenters, []clusterstatus.DataCenter{{Name: "dc1"}, {Name: "dc2"}, {Name: "dc3", Stops: 1}})
		})
		if s := c.Structures[0]; s.Leader != nodes[2].Status().NodeID || s.Name != "remote" || s.Inferred {
			t.Errorf("a structure on another node: %+v", s)
		}
		elected := func(e clusterstatus.Event) bool {
			return e.Kind == "leader elected" && e.Node == c.Structures[0].Leader
		}
		await(t, nodes[0], "", func(c clusterstatus.Cluster) bool { return slices.ContainsFunc(c.Events, elected) })

		nodes[2].Shutdown()
		await(t, nodes[0], "", func(c clusterstatus.Cluster) bool {
			return c.Nodes[2].State == clusterstatus.Unreachable && c.DataCenters[1].StopsCatalog &&
				c.Totals == clusterstatus.Totals{Structures: 2, Degraded: 1, Unavailable: 1}
		})
		awaitProbe := func(path string, code int) {
			t.Helper()
			if !eventually(func() bool { return request(Handler(nodes[0]), "GET", path, "").Code == code }) {
				t.Errorf("%s never answered %d", path, code)
			}
		}
		awaitProbe("/readyz", http.StatusOK)

		nodes[1].Shutdown()
		await(t, nodes[0], "", func(c clusterstatus.Cluster) bool { return c.Totals.Unavailable == 2 })
		awaitProbe("/readyz", http.StatusServiceUnavailable)
		awaitProbe("/livez", http.StatusOK)
	})
}

// TestLostDataCenterIsRemembered restarts the survivors, after which gossip knows nothing of the lost node.
func TestLostDataCenterIsRemembered(t *testing.T) {
	modelrig.Simulate(t, 3, func(_ context.Context, t *testing.T, cluster *modelrig.Cluster) {
		cluster.Nodes[2].Shutdown()
		n, err := node.Of(cluster.Nodes[0])
		must(t, err)
		stored := func() bool {
			return slices.ContainsFunc(n.Self().Roster, func(p datadir.Peer) bool { return p.Down != 0 })
		}
		if found := eventually(stored); !found && !eventually(stored) { // it takes more than one patience
			t.Fatal("the lost node was not stored")
		}
		cluster.Nodes[0].Shutdown()
		cluster.Nodes[1].Shutdown()
		cluster.Start(1)
		cc := cluster.Start(0)
		if metrics := request(Handler(cc), "GET", "/metrics", "").Body.String(); !strings.Contains(metrics, `copycat_dc_nodes_alive{peer_dc="dc3"} 0`) {
			t.Errorf("the metrics lack dc3:\n%s", metrics)
		}
		await(t, cc, "", func(c clusterstatus.Cluster) bool {
			return c.Cause != nil && c.Cause.Text == "Node node-dc3 is stopped or cut off."
		})
	}, func(c *copycat.Config) { c.NodeName = "node-" + c.DataCenter })
}

// TestSilentNodeIsUnreachable has a node that gossips, but whose advertised port never answers.
func TestSilentNodeIsUnreachable(t *testing.T) {
	long.Only(t)
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, silent.Close()) }()
	spare := copycattest.StartCluster(t, 1).Nodes[0]
	var last *copycat.Config
	cluster := copycattest.StartCluster(t, 3, func(c *copycat.Config) { last = c })
	cluster.Nodes[2].Shutdown()
	spare.Shutdown() // frees a port that the peers do not know
	last.CopyCatPort = nodetest.PortIn(t, spare.Status().CopyCatAddress)
	last.AdvertiseCopyCatPort = nodetest.PortIn(t, silent.Addr().String())
	cluster.Start(2)
	await(t, cluster.Nodes[0], "", func(c clusterstatus.Cluster) bool {
		return strings.HasPrefix(c.Nodes[2].Reason, "no answer within") && c.Nodes[1].State == clusterstatus.Up && c.Totals.Degraded == 1
	})
}

func TestProgramErrorsAreWithheld(t *testing.T) {
	const secret = "secret-payload"
	modelrig.Simulate(t, 1, func(_ context.Context, t *testing.T, cluster *modelrig.Cluster) {
		cc := cluster.Nodes[0]
		_, _, _, _, err := cc.SubscribeToDataStructure(copycat.NamedID("a"), func() ([]byte, error) { return nil, errors.New(secret) })
		must(t, err)
		sub, err := cc.Subscribe(copycat.NamedID("b"), &nodetest.Failing{Fail: func() { panic(secret) }})
		must(t, err)
		if _, err := sub.Propose(t.Context(), []byte(secret)); err == nil {
			t.Error("the state machine did not fail")
		}
		await(t, cc, "", func(c clusterstatus.Cluster) bool {
			text := fmt.Sprint(c.Conditions)
			return strings.Contains(text, "provider_failed") && strings.Contains(text, "state_machine_failed")
		})
		if local := fmt.Sprint(cc.Status().Conditions); strings.Count(local, secret) < 2 {
			t.Errorf("Status lacks the errors: %s", local)
		}
		for _, path := range []string{"/status.json", "/metrics", "/readyz"} {
			if body := request(Handler(cc), "GET", path, "").Body.String(); strings.Contains(body, secret) {
				t.Errorf("%s: %s", path, body)
			}
		}
	})
}

type countingSurveyor struct{ surveys int }

func (c *countingSurveyor) SurveyCluster() (clusterstatus.Survey, error) {
	c.surveys++
	return clusterstatus.Survey{}, nil
}

func TestRequestsShareASurvey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := new(countingSurveyor)
		cache := clusterCache{survey: node.SurveyCluster}
		for round := 1; round <= 2; round++ {
			var requests sync.WaitGroup
			for range 20 {
				requests.Go(func() { _, _ = cache.get() })
			}
			if requests.Wait(); node.surveys != round {
				t.Errorf("%d surveys in %d rounds", node.surveys, round)
			}
			time.Sleep(minReuse)
		}
	})
}

var structureCount = flag.Int("structures", 100, "the size of TestSurveyOfQuiescedCluster")

// TestSurveyOfQuiescedCluster checks that a survey wakes no group, and logs what it costs.
func TestSurveyOfQuiescedCluster(t *testing.T) {
	long.Only(t)
	nodes := copycattest.StartCluster(t, 3, func(c *copycat.Config) { c.Logger = slog.New(slog.DiscardHandler) }).Nodes
	createMany(t, nodes[0], *structureCount)
	active := func(cc copycat.CopyCat) bool {
		return slices.ContainsFunc(cc.Status().Structures, func(s copycat.StructureStatus) bool { return !s.Quiet })
	}
	// Groups quiesce only after an idle period, which they would never get if each survey woke them.
	await(t, nodes[0], "", func(c clusterstatus.Cluster) bool {
		return c.Totals == clusterstatus.Totals{Structures: *structureCount + 1} && !slices.ContainsFunc(nodes, active)
	})

	h := Handler(nodes[0])
	for _, path := range []string{"/status.json", "/status.json?q=structure-7", "/readyz"} {
		start := time.Now()
		size := request(h, "GET", path, "").Body.Len()
		t.Logf("%s: %d bytes in %s", path, size, time.Since(start))
	}
	survey, err := h.(*handler).cluster.survey()
	must(t, errors.Join(err, survey.Peers[0].Err))
	report, err := survey.Peers[0].Report.Encode()
	must(t, err)
	t.Logf("a node's report of %d structures: %d bytes", *structureCount, len(report))
}
