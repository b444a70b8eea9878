package scenario

import (
	"cmp"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// figure shows a number, or a dash for zero.
func figure(format string, x float64) string {
	if x == 0 {
		return "-"
	}
	return fmt.Sprintf(format, x)
}

// wanTable shows the results.
func wanTable(w io.Writer, results []wanResult) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	_, _ = fmt.Fprintln(t, "case\tnetwork\tproposer\tleader\toutstanding\tpayload\top/s\tlimit\tMB/s\tp50 ms\tp99 ms\tp99.9 ms\tlimit\tof a stream\twithout commits ms\tlimit\tleader changes\terrors\t")
	for _, r := range results {
		network, limits := "hosts", cmp.Or(r.Limits, &report.Limits{})
		if r.Network != nil {
			network = string(r.Network.Mode)
		}
		share := "-"
		if r.Share > 0 {
			share = fmt.Sprintf("%.0f %%", 100*r.Share)
		}
		silence := "-"
		if r.Election > 0 {
			silence = fmt.Sprintf("%.0f", r.Silence)
		}
		changes := "-"
		if r.LeaderChanges != nil {
			changes = fmt.Sprint(*r.LeaderChanges)
		}
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\t%d\t%.0f\t%s\t%.1f\t%.1f\t%.1f\t%.1f\t%s\t%s\t%s\t%s\t%s\t%d\t\n",
			r.Case, network, r.Place, r.Leader, r.Plan.Outstanding, r.Plan.Payload,
			r.OpsPerSecond, figure("%.0f", limits.OpsPerSecond), r.OpsPerSecond*float64(r.Plan.Payload)/1e6,
			r.Latency.P50/1e3, r.Latency.P99/1e3, r.Latency.P999/1e3, figure("%.1f", limits.Latency/1e3),
			share, silence, figure("%.0f", limits.Silence), changes, r.Errors.Count())
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if _, err := io.WriteString(w, wanWarnings(results)); err != nil {
		return err
	}
	return faultMedians(w, results)
}
