//go:build system

package sim

import (
	"flag"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

var (
	townSeeds   = flag.Uint64("sim.towns", 1, "how many seeds of towns to run")
	regionSeeds = flag.Uint64("sim.regions", 1, "how many seeds of towns with five or six data centers to run")
	townTime    = flag.Duration("sim.town", long.Size(15*time.Minute, time.Hour), "how long each town lives, in its own time")
)

// TestTown lives through hours of a town, and prints what happened. A seed that
// fails is run again by: go test -tags system ./internal/testing/sim -run TestTown -sim.seed N -sim.towns 1
// with the same -sim.town, and made smaller with -sim.shrink 20 in addition. For a plan with regions,
// give -sim.towns 0 -sim.regions 1.
func TestTown(t *testing.T) {
	long.Only(t)
	skipRaced(t)
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	begin := time.Now()
	var plans []Plan
	for i := range *townSeeds {
		plans = append(plans, Plan{Seed: *firstSeed + i, Town: true, Faulty: *townTime})
	}
	for i := range *regionSeeds {
		plans = append(plans, Plan{Seed: *firstSeed + i, Town: true, Regions: true, Faulty: *townTime})
	}
	var parked, unparked int
	for _, p := range plans {
		r, err := Run(p, options())
		if err := verdict(r, err); err != nil {
			if r != nil {
				t.Log(strings.Join(r.Scene, "\n"))
			}
			if *shrink > 0 {
				shrunk(t, p, *shrink, options())
			}
			t.Errorf("%s: %v", p, err)
			continue
		}
		if p.Regions && r.Town.Listed == 0 {
			t.Errorf("%s: no structure has a list", p)
		}
		parked, unparked = parked+r.Parked, unparked+r.Unparked
		t.Logf("%s, %s, %d steps: %d proposals, %d deliveries, %d births, %d deletions, %d snapshots; %s; balanced %+v; happened: %s",
			p, r.Virtual.Round(time.Second), r.Steps, r.Proposals, r.Commits, r.Births, r.Deaths, r.Stored, r.Town.String(), r.Balanced, sorted(r.Faults))
	}
	t.Logf("%d towns in %s; %d replicas parked, %d of them reused", len(plans), time.Since(begin).Round(time.Millisecond), parked, unparked)
}

// TestTownReplays lives through a small town twice: the same events, in the same
// order.
func TestTownReplays(t *testing.T) {
	long.Only(t)
	skipRaced(t)
	var before *Result
	for range 2 {
		r, err := Run(Plan{Seed: 3, Town: true, Groups: 6, Faulty: 8 * time.Minute}, Options{})
		if err := verdict(r, err); err != nil {
			t.Fatal(err)
		}
		if before != nil && (r.Trace != before.Trace || r.Steps != before.Steps) {
			t.Errorf("trace %016x of %d steps, then %016x of %d", before.Trace, before.Steps, r.Trace, r.Steps)
		}
		before = r
	}
}
