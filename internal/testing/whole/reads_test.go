package whole

import (
	"context"
	"flag"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

var readSeeds = flag.Uint64("whole.reads", 1, "the number of seeds of TestDistantReads")

// TestDistantReads has a NonVoting pod in each of three distant sites, and concurrent gets on every node. The map begins
// with three voters in odd seeds, and with five in even ones.
func TestDistantReads(t *testing.T) {
	long.Only(t)
	liveSeeds(t, *readSeeds, func(t *testing.T, seed uint64) {
		p := fixedPlan(seed, 5, 20*second, "map", "bursts", "pods", "wan")
		p.gap = virtual.Pick(p.rand("gap"), 6*second, 10*second)
		p.choose(0.3, []string{"encryption", "reopen", "hasty", "require-quorum", "allow-stale"})
		p.choose(0.3, []string{"alter", "move-leader", "drain", "backup"})
		p.choose(0.3, []string{"isolate", "link", "split", "one-way"})
		p.choose(0.2, []string{"lag", "reset", "slow-disk", "full-disk", "packet-loss", "restart", "shutdown", "crash", "wipe", "leave"})
		p.force(true, "resize")
		p.force(seed%2 == 0, "five-voters")
		p.force(true, strings.FieldsFunc(*with, isComma)...)
		p.force(false, strings.FieldsFunc(*without, isComma)...)
		run(t, p)
	})
}

// resize changes the map from three voters to five, or from five to three.
func (w *world) resize(_ context.Context, c *virtual.Cluster, s virtual.Strike) {
	operator, voters := w.anyClient(s.Rand, "operator"), 5
	if len(w.mapStatus(operator.p.Index).Voters) > 3 {
		voters = 3
	}
	c.Note("give the map %d voters", voters)
	_ = operator.do("resize", func(ctx context.Context) error {
		return operator.p.Node.AlterDataStructure(ctx, copycat.NamedID("map"), copycat.WithVoters(voters))
	})
}

func (w *world) mapStatus(node int) copycat.StructureStatus {
	status, _ := w.c.Node(node).DataStructureStatus(copycat.NamedID("map"))
	return status
}

const burstKey = "burst"

// burst makes a few calls at the same time as all other clients. A stale get shows only within a round trip of a
// put, and calls that were always this dense would cost much more CPU time.
func (c *client) burst(call func()) {
	const period = 3 * second
	virtual.Sleep(c.ctx, period-time.Since(c.began)%period)
	for i := 0; i < 3 && c.pause(0, 100*ms); i++ {
		call()
	}
}

func burstOfPuts(c *client, m *intMap) {
	c.burst(func() {
		floor := c.floor(burstKey)
		result, err := call(c, "put", func(ctx context.Context) (kv.Result[int64], error) { return m.Put(ctx, burstKey, 0) })
		if err == nil {
			reached(c, burstKey, floor+1, result.Revision)
			c.progress()
		}
	})
}

// burstOfGets expects at least the highest revision that any earlier put or get has returned.
func burstOfGets(c *client, m *intMap) {
	c.burst(func() {
		floor := c.floor(burstKey)
		e, err := call(c, "get", func(ctx context.Context) (kv.Entry[int64], error) { return m.Get(ctx, burstKey) }, kv.ErrNotFound)
		if unlessAbsent(err) == nil {
			reached(c, burstKey, floor, e.Revision)
			c.progress()
		}
	})
}

// reachFastReads fails the test unless a pod's read rounds overlap and, with three voters, go through its neighbor.
// The virtual time that a get takes shows its path.
func (w *world) reachFastReads() {
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Minute)
	defer cancel()
	open := func(node int) *intMap {
		m, err := openMap(w.client(ctx, w.c.Process(node), "map"), "map")(ctx)
		if err != nil {
			w.t.Fatalf("opening the map on node %d: %v", node, err)
		}
		return m
	}
	var maps []*intMap
	for pod := w.voters; pod < w.nodes(); pod++ {
		maps = append(maps, open(pod))
	}
	time.Sleep(15 * second) // the nodes measure their round trips
	for i, m := range maps {
		w.checkReadPaths(ctx, w.voters+i, m)
		if err := m.Close(ctx); err != nil {
			w.t.Errorf("closing the map: %v", err)
		}
	}
}

func (w *world) checkReadPaths(ctx context.Context, pod int, m *intMap) {
	timeGet := func() time.Duration {
		began := time.Now()
		if _, err := m.Get(ctx, burstKey); unlessAbsent(err) != nil {
			w.fail("get", "on node %d: %v", pod, err)
		}
		return time.Since(began)
	}
	timeGet() // rounds overlap only after a slow one
	status, alone := w.mapStatus(pod), timeGet()
	leader := slices.IndexFunc(w.c.Running(), hasNodeID(status.Leader))
	if leader < 0 || (len(status.Voters) == 5) != w.on["five-voters"] {
		w.t.Fatalf("node %d lacks a leader, or has the wrong voters: %+v", pod, status)
	}
	const slack = 5 * ms // for hops within a site; a round trip between sites takes 30 ms or more
	hasNeighbor := len(status.Voters) == 3 && w.dataCenter(pod) != w.dataCenter(leader)
	if roundTrip := 2 * w.latency(pod, leader); hasNeighbor && alone > roundTrip+slack {
		w.fail("no read through a neighbor", "a get on node %d takes %v, and a round trip to the leader %v", pod, alone, roundTrip)
	}
	var earlier sync.WaitGroup
	earlier.Go(func() { timeGet() })
	time.Sleep(alone / 2)
	if took := timeGet(); took > alone+slack {
		w.fail("no overlapping rounds", "a get on node %d takes %v alone, and %v during another", pod, alone, took)
	}
	earlier.Wait()
}
