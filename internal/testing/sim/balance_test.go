//go:build system

package sim

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestBalanceUnderFaults has enough groups for balancing to start, so that faults interrupt its moves.
func TestBalanceUnderFaults(t *testing.T) {
	long.Only(t)
	skipRaced(t)
	var leaders, voters uint64
	for seed := range max(*seeds/5, 4) {
		p := Plan{Seed: *firstSeed + seed, Nodes: 6, Groups: 16, Skewed: true}
		r, err := Run(p, options())
		if err := verdict(r, err); err != nil {
			if r != nil {
				t.Log(strings.Join(r.Scene, "\n"))
			}
			t.Fatalf("%s: %v", p, err)
		}
		leaders, voters = leaders+r.Balanced.Leaders, voters+r.Balanced.Voters
	}
	t.Logf("balancing moved %d leaders and %d voters", leaders, voters)
	if leaders == 0 || voters == 0 {
		t.Error("both kinds of move must occur")
	}
}
