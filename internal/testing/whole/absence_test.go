package whole

import (
	"context"
	"flag"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var absenceSeeds = flag.Uint64("whole.absences", 2, "the number of seeds of TestAbsences")

// TestAbsences keeps nodes away until their replicas are removed, so that they return with parked ones.
func TestAbsences(t *testing.T) {
	long.Only(t)
	liveSeeds(t, *absenceSeeds, func(t *testing.T, seed uint64) {
		p := fixedPlan(seed, 4, 40*second, "absence", "non-voter")
		p.gap = 8 * second
		p.ports = drawPorts(p.rand("ports"))
		p.choose(0.2, []string{"channels", "machine", "map", "queue", "log", "scratch", "erased-map"})
		p.choose(0.3, []string{"wan", "encryption", "reopen", "settle"})
		p.choose(0.3, []string{"rotate", "recreate", "snapshot", "reset", "crash"})
		p.force(true, strings.FieldsFunc(*with, isComma)...)
		p.force(false, strings.FieldsFunc(*without, isComma)...)
		run(t, p)
	})
}

// stayAway keeps a node down for longer than ReplaceAfter.
func (w *world) stayAway(_ context.Context, c *virtual.Cluster, s virtual.Strike) {
	if !w.healthy() {
		return
	}
	virtual.Pick(s.Rand, c.Stop, c.Kill, c.Crash)(s.Node)
	time.Sleep(w.replaceAfter() + virtual.Between(s.Rand, 5*second, 15*second))
	c.Restart(s.Node)
}
