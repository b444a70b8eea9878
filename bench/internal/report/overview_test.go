package report

import (
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
)

func TestOverviewWarnsOfCollapsedDiskProbe(t *testing.T) {
	t.Parallel()
	for probe, warns := range map[float64]bool{900e6: false, 100e6: true} {
		run := func(ops, disk float64) []Result {
			return []Result{{Run: 1, OpsPerSecond: ops, Plan: load.Plan{Nodes: 3, Payload: 128}, Machine: measure.Machine{DiskRate: disk}}}
		}
		one := Case{Name: "row", Contenders: []Contender{{Name: "a", Runs: run(900, 1e9)}, {Name: "b, tuned", Runs: run(300, probe)}, {Name: "c", Runs: run(100, 1e9)}}}
		one.Sum()
		var b strings.Builder
		if err := Overview(&b, &Comparison{Cases: []Case{one}}); err != nil {
			t.Fatal(err)
		}
		got := b.String()
		if !strings.Contains(got, "| a | b | c |") || !strings.Contains(got, ") | "+digits(3)+" |") || strings.Contains(got, "row: b, tuned, round 1: WARNING") != warns {
			t.Errorf("probe of %g B/s:%s", probe, got)
		}
	}
}

func TestAddParts(t *testing.T) {
	t.Parallel()
	part := func(perSecond ...uint64) *Part {
		o := load.Outcome{PerSecond: perSecond, Latency: hdrhistogram.New(1, 1e9, 3)}
		return PartOf(o, measure.Usage{User: time.Second, Kernel: time.Second}, 2*time.Second, 10)
	}
	r := Result{Plan: load.Plan{Seconds: 2, Payload: 8}, Errors: Errors{Broken: 1}}
	r.AddParts([]*Part{part(), part(1, 2), part(3, 4)})
	if r.OpsPerSecond != 5 || r.RSSPeak != 30 || r.CoresUsed != 2 || r.Errors.Broken != 1 {
		t.Errorf("%+v", r)
	}
}
