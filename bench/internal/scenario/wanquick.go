package scenario

import (
	"fmt"
	"io"
	"text/tabwriter"
)

// quickCases are those of -quick, on the network of base.
func quickCases(base wanCase) []wanCase {
	base.quick = true
	latency, throughput, failover := base, base, base
	latency.name, latency.clients, latency.seconds = "latency", true, 4
	throughput.name, throughput.outstanding, throughput.seconds, throughput.warmup = "throughput", 1000, 3, 2
	failover.name, failover.fault, failover.outstanding, failover.ops = "failover", killed, 3000, 100
	failover.seconds, failover.warmup = 4, 1
	return []wanCase{latency, throughput, failover}
}

// quickTable shows the results of quickCases.
func quickTable(w io.Writer, results []wanResult) error {
	if len(results) == 0 {
		return nil
	}
	t := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	row := func(name, format string, measured, limit float64) {
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\n", name, figure(format, measured), figure(format, limit))
	}
	first := results[0]
	_, _ = fmt.Fprintf(t, "\n%d data centers, %s; %s leads\n\tmeasured\tlimit\n", len(first.Centers), first.network(), first.Centers[0])
	for _, r := range results {
		switch {
		case r.Sites != nil:
			for i, figures := range r.Sites {
				for center, ms := range figures.Milliseconds {
					row(figures.Figure+", in "+r.Centers[center], "%.1f ms", ms, r.Limits.Sites[i].Milliseconds[center])
				}
			}
		case r.Fault != noFault:
			row("pause after the leader is killed", "%.0f ms", r.Silence, r.Limits.Silence)
		default:
			row(fmt.Sprintf("changes a second, %d in flight", r.Plan.Outstanding), "%.0f", r.OpsPerSecond, r.Limits.OpsPerSecond)
		}
	}
	_, _ = io.WriteString(t, wanWarnings(results))
	return t.Flush()
}
