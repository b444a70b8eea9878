//go:build system

package scale

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

var (
	placementSeed  = flag.Uint64("scale.seed", 1, "the first seed of TestLeaderPlacement")
	placementSeeds = flag.Uint64("scale.placements", 6, "the number of seeds of TestLeaderPlacement")
)

const (
	// A leader moves after 20 of its checks that saw writes, and again after 30 s. Settling allows for two moves.
	settlingWrites, settlingExtra = 50, 45 * time.Second
	// A measurement lasts for measuredCalls of the rarest caller, and at least minMeasurement.
	measuredCalls, minMeasurement = 6, 20 * time.Second
	// siteNoise covers what the leader does not estimate: a sync, and hops within a site.
	siteNoise = 3 * time.Millisecond
)

// TestLeaderPlacement compares the site in which the leader settles with the best one. The best one is found by pinning
// the leader to each site under the same load, so the test shares no estimate with the product.
func TestLeaderPlacement(t *testing.T) {
	long.Only(t)
	for name, p := range placementRegressions {
		t.Run(name, func(t *testing.T) { p.run(t, 1) })
	}
	for seed := *placementSeed; seed < *placementSeed+*placementSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { drawPlacement(seed).run(t, seed) })
	}
}

// placementRun is the cluster of one case.
type placementRun struct {
	placementCase
	wan
	seed    uint64
	handles map[int]*kv.Map[int] // by node
}

func (p placementCase) run(t *testing.T, seed uint64) {
	t.Logf("nodes %s, round trips %v", p.nodes, p.trips)
	configure := func(i int, cfg *copycat.Config) {
		cfg.Logger, cfg.Profile = slog.New(slog.DiscardHandler), copycat.WAN
		cfg.DataCenter, cfg.NonVoting = p.site(i), !p.votes(i)
	}
	virtual.Run(t, virtual.Options{Nodes: len(p.nodes), Seed: seed, Log: io.Discard, Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
		r := placementRun{p, wan{c, t}, seed, make(map[int]*kv.Map[int])}
		r.found()
		first := p.site(r.leader())
		r.call(r.settlingTime())
		settled, term := p.site(r.leader()), r.status(p.creator).Term
		waits := map[string]callerWaits{settled: r.measure()}
		if now := r.status(p.creator).Term; now != term {
			t.Fatalf("the leader has not settled: it was in site %s in term %d, and is in site %s in term %d", settled, term, p.site(r.leader()), now)
		}
		for _, voter := range p.voters() {
			if site := p.site(voter); waits[site] == nil {
				waits[site] = r.measurePinned(voter)
			}
		}
		t.Logf("the leader began in site %s, and settled in site %s\n%s", first, settled, p.tabulate(waits))
		p.judge(t, waits, first, settled)
	})
}

// found moves the sites apart, and opens the map for all callers.
func (r placementRun) found() {
	hosts := make([]string, r.Len())
	for i := range hosts {
		hosts[i] = virtual.Host(i)
	}
	r.Net.SetLatencies(hosts, func(a, b int) time.Duration {
		return time.Duration(max(r.trip(r.site(a), r.site(b)), 1)) * time.Millisecond / 2
	})
	time.Sleep(15 * time.Second) // the nodes measure their round trips
	voters := len(r.voters())
	for _, c := range append([]placementCaller{{node: r.creator}}, r.callers...) {
		if r.handles[c.node] == nil {
			m, err := kv.Open[int](r.t.Context(), r.Node(c.node), "table0", kv.WithPlacement(copycat.WithVoters(voters)))
			check(r.t, err)
			r.handles[c.node] = m
		}
	}
	_, err := r.handles[r.creator].Put(r.t.Context(), "key", 0)
	check(r.t, err)
}

func (r placementRun) leader() (leader int) {
	r.t.Helper()
	r.await(10*time.Second, "a leader", func() bool {
		leader = slices.IndexFunc(r.Running(), func(p *virtual.Process) bool { return r.leads(p.Index) > 0 })
		return leader >= 0
	})
	return leader
}

func (r placementRun) settlingTime() time.Duration {
	shortest := time.Hour
	for _, c := range r.callers {
		if c.writes {
			shortest = min(shortest, c.period)
		}
	}
	return settlingWrites*max(shortest, time.Second) + settlingExtra
}

func (r placementRun) measure() callerWaits {
	duration := minMeasurement
	for _, c := range r.callers {
		duration = max(duration, measuredCalls*c.period)
	}
	return r.call(duration)
}

// measurePinned moves the leader as an operator does, after which it stays.
func (r placementRun) measurePinned(voter int) callerWaits {
	target, err := node.Of(r.Node(voter))
	check(r.t, err)
	r.await(time.Minute, "the leadership transfer", func() bool {
		// A refused or failed transfer is repeated.
		_ = r.Process(r.leader()).Engine().TransferLeadership(r.t.Context(), *copycat.NamedID("table0"), target.Peers().Self)
		time.Sleep(2 * time.Second)
		return r.leader() == voter
	})
	r.call(3 * time.Second)
	waits := r.measure()
	if leader := r.leader(); leader != voter {
		r.t.Fatalf("the leader has moved from node %d, where an operator had put it, to node %d", voter, leader)
	}
	return waits
}

// call runs all callers for some time. Each run has the same schedule, so that two differ only by the leader.
func (r placementRun) call(duration time.Duration) callerWaits {
	ctx, cancel := context.WithTimeout(r.t.Context(), duration+time.Minute)
	defer cancel()
	waits := make(callerWaits, len(r.callers))
	var callers sync.WaitGroup
	for i, c := range r.callers {
		callers.Go(func() {
			random := virtual.Rand(r.seed, fmt.Sprint("caller ", i))
			took := make([]time.Duration, duration/c.period)
			var calls sync.WaitGroup
			for n := range took {
				offset := virtual.Between(random, 0, c.period)
				time.Sleep(offset)
				calls.Go(func() { took[n] = timed(func() { r.callOnce(ctx, c) }) })
				time.Sleep(c.period - offset)
			}
			calls.Wait()
			for _, d := range took {
				waits[i] += d / time.Duration(len(took))
			}
		})
	}
	callers.Wait()
	return waits
}

func (r placementRun) callOnce(ctx context.Context, c placementCaller) {
	var err error
	if c.writes {
		_, err = r.handles[c.node].Put(ctx, "key", 1)
	} else {
		_, err = r.handles[c.node].Get(ctx, "key")
	}
	if err != nil {
		r.t.Errorf("%s: %v", r.describe(c), err)
	}
}

// callerWaits has each caller's mean wait.
type callerWaits []time.Duration

// means returns the mean wait of all calls, and of the writes.
func (p placementCase) means(waits callerWaits) (all, writes time.Duration) {
	var allSum, allRate, writeSum, writeRate float64
	for i, c := range p.callers {
		rate := 1 / c.period.Seconds()
		allSum, allRate = allSum+rate*float64(waits[i]), allRate+rate
		if c.writes {
			writeSum, writeRate = writeSum+rate*float64(waits[i]), writeRate+rate
		}
	}
	return time.Duration(allSum / allRate), time.Duration(writeSum / writeRate)
}

// noiseOf is how far a measured wait may be from the leader's estimate.
func noiseOf(wait time.Duration) time.Duration { return wait/20 + siteNoise }

// isClearlyFaster is the leader's own threshold, a fifth and 5 ms, beyond the noise.
func isClearlyFaster(wait, than time.Duration) bool {
	return than-wait >= max(than/5, 5*time.Millisecond)+noiseOf(than)
}

// judge checks the site in which the leader has settled. waits are by the leader's site.
func (p placementCase) judge(t *testing.T, waits map[string]callerWaits, first, settled string) {
	all, writes := p.means(waits[settled])
	for _, site := range slices.Sorted(maps.Keys(waits)) {
		allThere, writesThere := p.means(waits[site])
		switch {
		case isClearlyFaster(allThere, all):
			t.Errorf("calls wait %v, and would wait %v with the leader in site %s", all, allThere, site)
		case isClearlyFaster(writesThere, writes) && allThere+siteNoise < all:
			t.Errorf("writes wait %v, and would wait %v with the leader in site %s, where readers lose less than that gains", writes, writesThere, site)
		}
	}
	allBefore, _ := p.means(waits[first])
	for i, c := range p.callers {
		isSlowed := c.writes && isClearlyFaster(waits[first][i], waits[settled][i])
		if isSlowed && all > allBefore+siteNoise {
			t.Errorf("the move has slowed the %s from %v to %v, and the others have gained less", p.describe(c), waits[first][i], waits[settled][i])
		}
	}
}

// tabulate lists the waits in milliseconds, with a column for each site of the leader.
func (p placementCase) tabulate(waits map[string]callerWaits) string {
	var b strings.Builder
	row := func(name string, cell func(callerWaits) time.Duration) {
		fmt.Fprintf(&b, "%-32s", name)
		for _, site := range slices.Sorted(maps.Keys(waits)) {
			fmt.Fprintf(&b, "  %s:%4.0f", site, millis(cell(waits[site])))
		}
		b.WriteByte('\n')
	}
	for i, c := range p.callers {
		row(p.describe(c), func(w callerWaits) time.Duration { return w[i] })
	}
	row("all writes", func(w callerWaits) time.Duration { _, writes := p.means(w); return writes })
	row("all calls", func(w callerWaits) time.Duration { all, _ := p.means(w); return all })
	return b.String()
}
