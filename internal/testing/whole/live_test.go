package whole

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/admin"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

var liveCount = flag.Uint64("whole.liveness", 0, "the number of seeds of TestLiveness; 0 means a few")

// TestLiveness demands progress without undoing the faults. A seed founds a cluster beside a client and maintains it.
// Then it loses a minority or the standby site permanently, and restarts the other nodes.
func TestLiveness(t *testing.T) {
	long.Medium(t)
	liveSeeds(t, cmp.Or(*liveCount, long.Size[uint64](2, 12)), func(t *testing.T, seed uint64) {
		r := virtual.Rand(seed, "layout")
		layout := liveLayout{
			Nodes:        virtual.Pick(r, "abcA", "abcA", "abcB", "aaaA", "abcabA", "aabbA", "aaabA", "aaabA"),
			Profile:      virtual.Pick(r, copycat.LAN, copycat.WAN, copycat.WAN),
			Latency:      time.Millisecond,
			ReplaceAfter: virtual.Pick(r, 10*time.Second, 10*time.Second, 30*time.Second),
		}
		if layout.Profile == copycat.WAN {
			layout.Latency = virtual.Pick(r, 25*time.Millisecond, 40*time.Millisecond)
		}
		liveSimulate(t, seed, layout, func(g *liveRig) {
			l := &liveRun{liveRig: g, voters: g.where(g.votes), client: len(g.Nodes) - 1}
			for node := range g.c.Len() {
				g.c.Config(node).SnapshotEntries = liveSnapshotEntries
			}
			g.c.Config(l.client).SnapshotBandwidth = liveBandwidth
			l.run()
		})
	})
}

// liveRun is one seed of TestLiveness.
type liveRun struct {
	*liveRig
	liveCluster
	voters []int
	client int // the NonVoting node
}

// liveCluster is what the test knows of the present cluster. A founding resets it.
type liveCluster struct {
	// broken means that a violation has left the cluster unusable.
	broken       bool
	acknowledged map[string]liveKeys // by structure
	disposable   []string            // maps that may be deleted
	shards       int
	owner        *liveOwner     // the client's lasting session
	missing      map[int]string // the node IDs of the machines that are down or cut off
	clockStepped bool
}

// liveMap is the map that exists from the founding on.
const liveMap = "first"

func (l *liveRun) twoSites() bool {
	return strings.Contains(l.Nodes, "b") && !strings.Contains(l.Nodes, "c")
}

// present returns the nodes that are not missing.
func (l *liveRun) present(nodes []int) []int {
	return slices.DeleteFunc(slices.Clone(nodes), func(node int) bool { return l.missing[node] != "" })
}

func (l *liveRun) anyVoter() int { return virtual.Pick(l.r, l.present(l.voters)...) }

func (l *liveRun) run() {
	l.found()
	isolated := false
	for range 2 {
		if !l.repair() {
			return
		}
		l.draw(
			liveStep{3, l.renewMachines},
			liveStep{1, l.restartInTurn},
			liveStep{1, l.wipeBesideClient},
			liveStep{1, l.redeploy},
			liveStep{liveIf(!isolated, 4), func() {
				isolated = true // Its state makes the step costly.
				l.isolateOwner()
			}},
			liveStep{liveIf(!l.clockStepped, 2), l.stepClocks},
		)
		l.checkOwner()
	}
	if !l.repair() || !l.wait(l.voters...) {
		return
	}
	heal := l.loseMinority()
	for range 2 {
		if l.broken {
			return
		}
		l.draw(
			liveStep{3, func() { l.restart(l.present(l.voters)...) }},
			liveStep{2, func() { l.restart(l.anyVoter()) }},
			liveStep{1, l.replaceClient},
			liveStep{1, func() { l.pause(30*time.Second, 2*time.Minute) }},
			liveStep{liveIf(!l.clockStepped, 1), l.stepClocks},
		)
		l.work()
		l.checkOwner()
		l.checkMissingAreNamed()
	}
	if heal != nil && !l.broken {
		l.checkStandbyKeepsItsCopy(heal)
	}
}

// repair founds a new cluster in place of a broken one, so that one fault does not hide the others.
func (l *liveRun) repair() bool {
	for attempt := 0; l.broken && attempt < 2; attempt++ {
		l.redeploy()
	}
	return !l.broken
}

// redeploy deletes all volumes, the client's too, and founds a new cluster.
func (l *liveRun) redeploy() {
	for node := range l.c.Len() {
		l.c.Wipe(node)
	}
	l.found()
}

// found starts all nodes within moments. The client writes as soon as its own start has returned.
func (l *liveRun) found() {
	l.c.Note("-- found a cluster beside a client")
	var starts sync.WaitGroup
	for _, node := range l.voters {
		l.pause(0, 600*time.Millisecond)
		starts.Go(func() { l.start(node) })
	}
	l.pause(0, 2500*time.Millisecond)
	l.useNewCluster(starts.Wait)
}

// wipeBesideClient deletes the storage nodes' volumes while the client runs. The client is replaced only later.
func (l *liveRun) wipeBesideClient() {
	l.c.Note("-- delete the storage nodes' volumes beside a running client")
	for _, node := range l.voters {
		l.c.Wipe(node)
	}
	var starts sync.WaitGroup
	starts.Go(func() { l.start(l.voters...) })
	l.pause(5*time.Second, 40*time.Second)
	l.c.Wipe(l.client)
	l.useNewCluster(starts.Wait)
}

// useNewCluster starts the client and lets it write, while the storage nodes may still be starting.
func (l *liveRun) useNewCluster(awaitStarts func()) {
	l.liveCluster = liveCluster{acknowledged: map[string]liveKeys{}, missing: map[int]string{}, shards: 1}
	usable := l.start(l.client) && l.create("a new cluster takes writes", l.client, liveMap)
	awaitStarts()
	if !usable || len(l.c.Running()) < l.c.Len() {
		l.broken = true
		return
	}
	if l.twoSites() {
		l.broken = !l.must("the primary site can be set", 0, func(ctx context.Context) error {
			return copycat.SetPrimaryDataCenter(ctx, l.c.Node(0), "a")
		})
	}
	l.owner = l.own(liveMap)
}

// awaitReady polls /readyz, as Kubernetes does.
func (l *liveRun) awaitReady(node int) bool {
	probes := admin.Handler(l.c.Node(node))
	err := l.retry(liveHealing, func(ctx context.Context) error {
		answer := httptest.NewRecorder()
		probes.ServeHTTP(answer, httptest.NewRequestWithContext(ctx, http.MethodGet, "/readyz", nil))
		if answer.Code != http.StatusOK {
			return fmt.Errorf("status %d: %s", answer.Code, answer.Body)
		}
		return nil
	})
	if err != nil {
		l.violated("a node becomes ready", "node %d: %v", node, err)
		return false
	}
	l.c.Note("node %d is ready", node)
	return true
}

// renewMachines replaces machines with empty ones, each at the instant that the gate of the previous one opens.
func (l *liveRun) renewMachines() {
	l.c.Note("-- renew machines")
	invariant := "a machine can go once wait has passed"
	gate := func(node int) bool { return l.wait(node) }
	switch {
	case len(l.voters) > 3: // Another node may take over the lost voters, and the replacement does not wait for that.
		gate = func(int) bool { return l.wait(l.voters...) }
	case l.chance(0.7):
		invariant = "a machine can go once the last replacement is ready"
		gate = l.awaitReady
	}
	l.broken = !l.wait(l.voters...)
	for _, node := range l.r.Perm(len(l.voters))[:2] {
		if l.broken {
			return
		}
		l.end(node)
		l.c.Wipe(node)
		l.broken = !l.start(node) || !gate(node)
	}
	l.broken = l.broken || !l.write(invariant, l.anyVoter(), liveMap)
	if !l.broken {
		l.work()
	}
}

// restartInTurn is a rolling restart. The cluster must take writes while each node is down.
func (l *liveRun) restartInTurn() {
	l.c.Note("-- restart the nodes in turn")
	for _, node := range l.r.Perm(len(l.voters))[:2] {
		if l.broken || !l.wait(node) {
			l.broken = true
			return
		}
		l.end(node)
		l.write("a node can stop once wait has passed", l.client, liveMap)
		l.broken = !l.start(node) || !l.awaitReady(node)
	}
}

// loseMinority takes a node, a data center or the standby site away. If it only cuts the link, it returns the repair.
func (l *liveRun) loseMinority() (heal func()) {
	lost := []int{l.anyVoter()}
	site := l.dataCenter(lost[0])
	if l.twoSites() {
		site = "b"
	}
	if strings.Contains(l.Nodes, "b") {
		lost = l.where(func(node int) bool { return l.votes(node) && l.dataCenter(node) == site })
	}
	if l.twoSites() {
		l.must("AwaitStandby returns", 0, func(ctx context.Context) error {
			return copycat.AwaitStandby(ctx, l.c.Node(0), copycat.NamedID(liveMap))
		})
	}
	l.c.Note("-- lose the nodes %v", lost)
	for _, node := range lost {
		l.missing[node] = l.c.Node(node).Status().NodeID
	}
	if l.twoSites() && l.chance(0.7) {
		return l.c.CutWhere("the link to the standby site", func(from, to int) bool {
			return slices.Contains(lost, from) != slices.Contains(lost, to)
		})
	}
	l.end(lost...)
	return nil
}

func (l *liveRun) restart(nodes ...int) {
	l.end(nodes...)
	l.pause(0, 5*time.Second)
	l.broken = !l.start(nodes...)
	if waitsForStandby := l.twoSites() && len(nodes) == len(l.present(l.voters)); waitsForStandby && !l.broken {
		node := l.anyVoter()
		l.must("ResumeSite returns", node, func(ctx context.Context) error { return copycat.ResumeSite(ctx, l.c.Node(node)) })
	}
	l.pause(0, virtual.Pick(l.r, time.Second, time.Minute))
}

// replaceClient starts a new client, which has never seen the missing nodes.
func (l *liveRun) replaceClient() {
	l.end(l.client)
	l.c.Wipe(l.client)
	l.broken = !l.start(l.client)
	if !l.broken {
		l.owner = l.own(liveMap)
	}
}

// create opens a new name and writes to it. With all nodes present, the first write must already have three voters.
func (l *liveRun) create(invariant string, node int, name string) bool {
	cc := l.c.Node(node)
	key := l.unique("key")
	var status copycat.StructureStatus
	created := l.must(invariant, node, func(ctx context.Context) error {
		return liveWithMap(ctx, l.liveRig, cc, name, func(m *kv.Map[[]byte]) error {
			_, err := m.Put(ctx, key, nil)
			status, _ = cc.DataStructureStatus(copycat.NamedID(name))
			return err
		})
	})
	if !created {
		return false
	}
	l.acknowledged[name] = liveKeys{key: true}
	if len(l.missing) == 0 && len(status.Voters) < 3 {
		l.violated("a new structure starts with three voters", "the first write to %q on node %d returned with %d", name, node, len(status.Voters))
	}
	return true
}
