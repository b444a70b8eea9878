//go:build system

package report

import (
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
)

func TestAddParts(t *testing.T) {
	t.Parallel()
	part := func(perSecond ...uint64) *Part {
		o := load.Outcome{PerSecond: perSecond, Latency: hdrhistogram.New(1, 1e9, 3)}
		return PartOf(o, measure.Usage{User: time.Second, Kernel: time.Second, Anonymous: 4}, 2*time.Second, 10)
	}
	r := Result{Plan: load.Plan{Seconds: 2, Payload: 8}, Errors: Errors{Broken: 1}}
	r.AddParts([]*Part{part(), part(1, 2), part(3, 4)})
	if r.OpsPerSecond != 5 || r.RSSPeak != 30 || r.Anonymous != 12 || r.CoresUsed != 2 || r.Errors.Broken != 1 {
		t.Errorf("%+v", r)
	}
}
