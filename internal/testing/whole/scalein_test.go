package whole

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var scaleInSeeds = flag.Uint64("whole.scaleins", 3, "the number of seeds of TestScaleIn")

// scaleInCuts are what may happen to the network just before a scale-in. The first is nothing.
var scaleInCuts = []string{"", "isolate", "split"}

// TestScaleIn has few workloads and faults, so that a seed is cheap. TestSeeds draws scale-ins beside all of them.
func TestScaleIn(t *testing.T) {
	long.Only(t)
	liveSeeds(t, *scaleInSeeds, func(t *testing.T, seed uint64) {
		p := fixedPlan(seed, 3, 10*second, "scale-in")
		p.ports = drawPorts(p.rand("ports"))
		p.choose(0.2, []string{"channels", "machine", "map", "lock", "queue", "log", "counter"})
		p.choose(0.3, []string{"wan", "cluster-key", "non-voter", "five-voters", "reopen"})
		p.choose(0.2, []string{"link", "reset", "restart", "shutdown", "crash"})
		p.force(true, strings.FieldsFunc(*with, isComma)...)
		p.force(false, strings.FieldsFunc(*without, isComma)...)
		p.addSurplus()
		run(t, p)
	})
}

// addSurplus adds the voting nodes that a scale-in stops. Three of the others must stay within reach.
func (p *plan) addSurplus() {
	if !p.on["scale-in"] {
		return
	}
	if p.scaleInCut() != "" {
		p.voters = max(p.voters, 4)
	}
	p.surplus = 2 + p.rand("surplus").IntN(3)
	p.voters += p.surplus
}

func (p *plan) scaleInCut() string { return scaleInCuts[p.seed%uint64(len(scaleInCuts))] }

// scaleIn stops the surplus nodes of a healthy cluster, under the workloads. The nodes that stay must go on without them,
// also if some node is cut off meanwhile. A split can leave a quorum with the nodes that stop, so these then start again.
func (w *world) scaleIn() {
	r := w.rand("scale-in")
	heal := func() {}
	switch order := r.Perm(w.voters); w.scaleInCut() {
	case "isolate":
		heal = w.c.Isolate(order[0])
	case "split":
		side := order[:w.voters/2]
		heal = w.c.CutWhere(fmt.Sprint("the links between nodes ", side, " and the others"), func(from, to int) bool {
			return slices.Contains(side, from) != slices.Contains(side, to)
		})
	}
	w.calm.Store(false)
	time.Sleep(virtual.Pick(r, 0, second, 3*second))
	spread := virtual.Pick(r, ms, 500*ms, 3*second)
	var stopped []string
	var stops sync.WaitGroup
	for i := w.voters - w.surplus; i < w.voters; i++ {
		after, stop := virtual.Between(r, 0, spread), virtual.Pick(r, w.c.Stop, w.c.Shutdown)
		stopped = append(stopped, w.c.Node(i).Status().NodeID)
		stops.Go(func() {
			time.Sleep(after)
			stop(i)
		})
	}
	stops.Wait()
	heal()
	w.calm.Store(true)
	if w.scaleInCut() == "split" {
		for i := w.voters - w.surplus; i < w.voters; i++ {
			w.c.Restart(i)
		}
		stopped = nil
	}
	w.awaitProgress()
	for _, node := range stopped {
		w.removeStopped(node)
	}
	w.awaitHealth()
}

// removeStopped is the manual's step after a scale-in.
func (w *world) removeStopped(node string) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 2*recovery)
	defer cancel()
	err := copycat.RemoveNode(ctx, w.c.Node(0), node)
	for is(err, copycat.ErrNodeAlive) && virtual.Sleep(ctx, second) {
		err = copycat.RemoveNode(ctx, w.c.Node(0), node)
	}
	if err != nil {
		w.fail("scale-in", "%v", err)
		w.describe()
	}
}
