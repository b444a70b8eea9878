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
	townSeeds = flag.Uint64("sim.towns", 1, "how many seeds of towns to run")
	townTime  = flag.Duration("sim.town", long.Size(15*time.Minute, time.Hour), "how long each town lives, in its own time")
)

// TestTown lives through hours of a town, and prints what happened. A seed that
// fails is run again by: go test -tags system ./internal/testing/sim -run TestTown -sim.seed N -sim.towns 1
// with the same -sim.town, and made smaller with -sim.shrink 20 in addition.
func TestTown(t *testing.T) {
	long.Only(t)
	skipRaced(t)
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	begin := time.Now()
	for seed := *firstSeed; seed < *firstSeed+*townSeeds; seed++ {
		p := Plan{Seed: seed, Town: true, Faulty: *townTime}
		r, err := Run(p, options())
		if err := verdict(r, err); err != nil {
			if r != nil {
				t.Log(strings.Join(r.Scene, "\n"))
			}
			if *shrink > 0 {
				shrunk(t, p, *shrink, options())
			}
			t.Fatalf("seed %d: %v", seed, err)
		}
		t.Logf("seed %d, %s, %d steps: %d proposals, %d deliveries, %d births, %d deletions, %d snapshots; %s; balanced %+v; happened: %s",
			seed, r.Virtual.Round(time.Second), r.Steps, r.Proposals, r.Commits, r.Births, r.Deaths, r.Stored, r.Town.String(), r.Balanced, sorted(r.Faults))
	}
	t.Logf("%d towns in %s", *townSeeds, time.Since(begin).Round(time.Millisecond))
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
