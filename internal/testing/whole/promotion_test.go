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
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var promotions = flag.Uint64("whole.promotions", 2, "the number of seeds with two sites")

// TestPromotion runs every workload in two sites. After the usual faults, the primary site is lost while the store
// grows, the standby is promoted, and the old site returns and becomes the primary again.
func TestPromotion(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for seed := *firstSeed; seed < *firstSeed+*promotions; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p := fixedPlan(seed, 0, 15*second, "two-sites")
			p.voters = virtual.Pick(p.rand("voters"), 4, 5, 6)
			for _, w := range workloads {
				p.force(true, w.name)
			}
			p.force(seed%2 == 1, "encryption", "rotate")
			p.force(seed%2 == 0, "handles")
			p.choose(0.3, []string{"cluster-key", "read-delay", "wan", "reopen", "hasty", "require-quorum", "settle"})
			p.choose(0.3, []string{"backup", "move-leader", "add-shard"})
			p.choose(0.2, []string{"isolate", "link", "split", "reset", "restart", "kill", "crash"})
			p.force(true, strings.FieldsFunc(*with, isComma)...)
			p.force(false, strings.FieldsFunc(*without, isComma)...)
			run(t, p)
		})
	}
}

// dataCenter puts the even nodes into the primary site, if there are two.
func (p *plan) dataCenter(node int) string {
	if p.on["two-sites"] {
		return dataCenter(node % 2)
	}
	return dataCenter(node % p.dataCenters())
}

func acrossSites(a, b int) bool { return a%2 != b%2 }

// void reports whether what a client learns does not count: its process has crashed, or a promotion may undo it.
func (c *client) void() bool { return c.p.Crashed() || c.doomed.Load() }

func (w *world) makePrimary(site int) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 5*time.Minute)
	defer cancel()
	if err := copycat.SetPrimaryDataCenter(ctx, w.c.Node(1), w.dataCenter(site)); err != nil {
		w.fail("primary", "%v", err)
		w.describe()
	}
}

// deployment runs the workloads' programs on every process.
type deployment struct {
	end func()
	// endJournals ends the workloads that record each delivery, whether or not it counts.
	endJournals func()
}

func (w *world) deploy(programs map[string]func(*client)) deployment {
	recording, stop := context.WithCancel(w.t.Context())
	var journals set[*virtual.Process]
	end := w.c.Deploy(func(ctx context.Context, p *virtual.Process) {
		var running, recorders sync.WaitGroup
		own, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(recording, cancel)()
		remove := journals.add(p)
		for name, program := range programs {
			if name == "channels" || name == "machine" {
				recorders.Go(func() { program(w.client(own, p, name)) })
			} else {
				running.Go(func() { program(w.client(ctx, p, name)) })
			}
		}
		recorders.Wait()
		remove()
		running.Wait()
	})
	return deployment{func() { end(); stop() }, func() {
		for stop(); len(journals.all()) > 0; {
			time.Sleep(100 * ms)
		}
	}}
}

// failOver loses the primary site amid writes, and brings it back. AwaitStandby confirms all that the ledger has
// recorded, and the calls after that count as having an unknown outcome. So every invariant must still hold.
func (w *world) failOver(running deployment, programs map[string]func(*client)) deployment {
	ctx, cancel := context.WithTimeout(w.t.Context(), 20*time.Minute)
	defer cancel()
	r := w.rand("site loss")
	w.awaitProgress()
	w.awaitHealth()
	running.endJournals()
	w.doomed.Store(true)
	w.confirmAll(ctx)

	restore := w.c.Degrade("the link", memnet.Quality{Rate: virtual.Pick(r, 100<<10, 1<<20, 0)}, acrossSites)
	var growing sync.WaitGroup
	growth, stopGrowth := context.WithCancel(ctx)
	for _, s := range w.stores.all() {
		growing.Go(func() { w.logf("grow: %v", s.store.Grow(growth, 8)) })
	}
	time.Sleep(virtual.Between(r, 0, virtual.Pick(r, 300*ms, 3*second)))
	heal := w.c.CutWhere("the primary site", acrossSites)
	for i := 0; i < w.c.Len(); i += 2 {
		w.c.Crash(i)
	}
	time.Sleep(virtual.Between(r, second, 20*second))
	w.promote(ctx, 1+2*r.IntN(w.c.Len()/2))
	stopGrowth()
	growing.Wait()
	running.end()
	w.doomed.Store(false)
	running = w.deploy(programs)
	time.Sleep(2 * second)
	w.awaitProgress()

	restore()
	heal()
	limit := virtual.Pick(r, 0, 0, time.Minute)
	for i := 0; i < w.c.Len(); i += 2 {
		w.c.Config(i).AwaitOtherSite = limit
		w.c.Restart(i)
	}
	time.Sleep(virtual.Between(r, 5*second, 15*second))
	w.makePrimary(0)
	return running
}

func (w *world) confirmAll(ctx context.Context) {
	all, err := w.c.Node(0).DataStructures(ctx)
	if err != nil {
		w.fail("await the standby", "%v", err)
	}
	var waiting sync.WaitGroup
	for _, s := range slices.DeleteFunc(all, func(s copycat.DataStructure) bool { return s.Kind == "shard" }) { // the store covers them
		waiting.Go(func() {
			if err := copycat.AwaitStandby(ctx, w.c.Node(0), &s.ID); err != nil && !is(err, copycat.ErrDeleted) {
				w.fail("await the standby", "%v", err)
			}
		})
	}
	waiting.Wait()
}

func (w *world) promote(ctx context.Context, node int) {
	plan, err := copycat.Promote(ctx, w.c.Node(node), copycat.PromoteOptions{})
	w.logf("promote: %+v, %v", plan, err)
	if err != nil {
		w.fail("promotion", "%v", err)
		w.describe()
	}
}
