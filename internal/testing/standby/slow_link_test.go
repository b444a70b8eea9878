//go:build system

package standby_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

// silenceTime is how long a promotion waits for a silent site.
const silenceTime = 10 * time.Second

// A node that has just started has no connection to the other site, and has measured no round trip.
func TestNoPromotionOverACongestedLink(t *testing.T) {
	for _, roundTrip := range []time.Duration{3 * time.Second, 8 * time.Second} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v,restarts=%t", roundTrip, restarts), func(t *testing.T) {
				twoSites(t, 1, func(_ *testing.T, s sites) {
					s.put(s.open(0, "m"), "k", 1)
					s.settle()
					s.SetLatency(0, 1, roundTrip/2)
					if restarts {
						s.restart(1)
					}
					s.refused(1, copycat.PromoteOptions{})
				})
			})
		}
	}
}

func TestOnlyASilentSiteTakesTenSeconds(t *testing.T) {
	for name, c := range map[string]struct {
		lose          func(sites)
		least, atMost time.Duration
	}{
		"silent":                            {func(s sites) { s.loseA() }, silenceTime, silenceTime + time.Second},
		"refuses":                           {func(s sites) { s.Stop(0); s.Stop(1) }, 0, 3 * time.Second},
		"refuses, beside a silent neighbor": {func(s sites) { s.Stop(0); s.Stop(1); s.Isolate(3) }, 0, 7 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 2, func(t *testing.T, s sites) {
				s.settle()
				c.lose(s)
				began := time.Now()
				_, err := copycat.Promote(s.within(time.Minute), s.Node(2), copycat.PromoteOptions{Force: true, DryRun: true})
				if took := time.Since(began); took < c.least || took > c.atMost {
					t.Errorf("the plan took %v: %v", took, err)
				}
			})
		})
	}
}
