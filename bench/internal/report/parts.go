package report

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
)

// Part is one process's share of a run, in a form that survives JSON.
type Part struct {
	PerSecond              []uint64
	Latency                *hdrhistogram.Snapshot
	Slowest, Silence, Took time.Duration
	Used                   measure.Usage
	Peak                   uint64
}

// PartOf takes the same arguments as Result.Add.
func PartOf(o load.Outcome, used measure.Usage, took time.Duration, peak uint64) *Part {
	return &Part{PerSecond: o.PerSecond, Latency: o.Latency.Export(), Slowest: o.Slowest, Silence: o.Silence, Took: took, Used: used, Peak: peak}
}

// AddParts is Add for one or more processes that ran side by side on one machine. It keeps r.Errors.
func (r *Result) AddParts(parts []*Part) {
	first := parts[0]
	// Every process reads the same machine-wide counters.
	used := measure.Usage{Kernel: first.Used.Kernel, MachineBusy: first.Used.MachineBusy, MachineLost: first.Used.MachineLost}
	o := load.Outcome{Latency: hdrhistogram.New(first.Latency.LowestTrackableValue, first.Latency.HighestTrackableValue, int(first.Latency.SignificantFigures))}
	var peak uint64
	for _, p := range parts {
		for second, n := range p.PerSecond {
			if second == len(o.PerSecond) {
				o.PerSecond = append(o.PerSecond, 0)
			}
			o.PerSecond[second] += n
			o.Ops += n
		}
		o.Latency.Merge(hdrhistogram.Import(p.Latency))
		o.Slowest, o.Silence = max(o.Slowest, p.Slowest), max(o.Silence, p.Silence)
		peak += p.Peak
		used.Anonymous += p.Used.Anonymous
		used.User += p.Used.User
		used.System += p.Used.System
		used.DiskWritten += p.Used.DiskWritten
		used.CallWritten += p.Used.CallWritten
		used.Sent += p.Used.Sent
		used.Allocations += p.Used.Allocations
		used.Allocated += p.Used.Allocated
		used.Collections += p.Used.Collections
	}
	errs := r.Errors
	r.Add(o, used, first.Took, peak)
	r.Errors = errs
}
