package whole

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

var (
	firstSeed = flag.Uint64("whole.seed", 1, "the first seed")
	seeds     = flag.Uint64("whole.seeds", long.InGate[uint64](4, 32), "the number of seeds")
	soak      = flag.Duration("whole.soak", 0, "run further seeds for this long, one at a time")
	with      = flag.String("whole.with", "", "choices to make in every seed, separated by commas")
	without   = flag.String("whole.without", "", "choices to make in no seed")
)

func TestSeeds(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for seed, end := *firstSeed, time.Now().Add(*soak); time.Now().Before(end) || *soak == 0 && seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if *soak == 0 {
				t.Parallel()
			}
			p := newPlan(seed)
			p.force(p.mode != maintenance && p.rand("scale-in").IntN(5) == 0, "scale-in")
			p.force(true, strings.FieldsFunc(*with, isComma)...)
			p.force(false, strings.FieldsFunc(*without, isComma)...)
			p.addSurplus()
			run(t, p)
		})
	}
}

func isComma(r rune) bool { return r == ',' }

// TestEveryWorkloadBehindNAT runs every structure on a pod that only dials out.
func TestEveryWorkloadBehindNAT(t *testing.T) {
	long.Only(t)
	t.Parallel()
	p := fixedPlan(1, 3, 20*time.Second, "non-voter", "dial-out", "new-router-address", "cluster-key", "encryption", "handles", "crash")
	for _, w := range workloads {
		p.force(true, w.name)
	}
	run(t, p)
}

func TestEveryWorkload(t *testing.T) {
	t.Parallel()
	p := fixedPlan(1, 3, 15*time.Second, "encryption", "hasty", "handles", "backup", "replace", "isolate", "crash")
	for _, w := range workloads {
		p.force(true, w.name)
	}
	run(t, p)
}
