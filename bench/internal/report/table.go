package report

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/copycat-replication/copycat/bench/internal/measure"
)

// Table shows the runs of one plan to people: what was run, where, and a row
// for each run. With three or more, a row of medians follows.
func Table(w io.Writer, results []Result) error {
	var b strings.Builder
	var metrics []Metric
	if len(results) > 0 {
		describe(&b, &results[0])
		if metrics = Metrics(results[0].Measure); results[0].Plan.Overload > 0 {
			metrics = Metrics(KindOverload)
		}
	}
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(t, "system\trun\t")
	for _, m := range metrics {
		fmt.Fprint(t, m.Name, "\t")
	}
	fmt.Fprintln(t, "errors\t")
	for i := range results {
		fmt.Fprintf(t, "%s\t%d\t", results[i].System, results[i].Run)
		for _, m := range metrics {
			fmt.Fprint(t, m.Show(m.Of(&results[i])), "\t")
		}
		fmt.Fprint(t, errorsOf(results[i:i+1]), "\t\n")
	}
	if len(results) > 2 {
		fmt.Fprintf(t, "%s\tmedian\t", results[0].System)
		for _, m := range metrics {
			fmt.Fprint(t, m.Show(Summarize(m, results).Median), "\t")
		}
		fmt.Fprint(t, errorsOf(results), "\t\n")
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("write table: %w", err)
	}
	for _, r := range results {
		r.Errors.Tell(&b, r.Run)
		if warning := diskWarning(&r, 0); warning != "" {
			fmt.Fprintf(&b, "run %d: %s\n", r.Run, warning)
		}
	}
	fmt.Fprintln(&b, "CPU time covers all replicas and proposers, the harness and the kernel's threads.")
	fmt.Fprintln(&b, "\"others\" is the number of cores that all else on the machine used meanwhile: near 0, or the figures are low.")
	_, err := io.WriteString(w, b.String())
	if err != nil {
		return fmt.Errorf("write table: %w", err)
	}
	return nil
}

func describe(b *strings.Builder, r *Result) {
	p, m := &r.Plan, &r.Machine
	load := fmt.Sprintf("%d outstanding in total", p.Outstanding)
	if p.Blocking {
		load = fmt.Sprintf("%d blocking callers in total", p.Outstanding)
	}
	if p.Rate > 0 {
		load = fmt.Sprintf("%g due in a second, at most %s", p.Rate, load)
	}
	fmt.Fprintf(b, "\n%d nodes, %s, %d B, %s, proposers: %s, %g s after %g s of warm-up\n",
		p.Nodes, plural(p.Structures, "structure"), p.Payload, load, p.Proposers, p.Seconds, p.Warmup)
	fmt.Fprintf(b, "%s\n", describeMachine(m))
	if r.Settings != "" {
		fmt.Fprintf(b, "%s: %s\n", r.System, r.Settings)
	}
	fmt.Fprintln(b)
}

func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

func errorsOf(results []Result) string {
	var errors, warnings uint64
	for _, r := range results {
		errors += r.Errors.Count()
		warnings += r.Errors.Warnings
	}
	if warnings > 0 {
		return fmt.Sprintf("%d+%dw", errors, warnings)
	}
	return fmt.Sprint(errors)
}

// Summary is what several runs say of one metric.
type Summary struct {
	Median float64 `json:"median"`
	Least  float64 `json:"least"`
	Most   float64 `json:"most"`
}

// Text shows the median, and the range unless it is a single value.
func (s Summary) Text(show func(float64) string) string {
	least, most := show(s.Least), show(s.Most)
	if least == most {
		return show(s.Median)
	}
	return fmt.Sprintf("%s (%s to %s)", show(s.Median), least, most)
}

// Summarize takes the middle of the runs and their extremes.
func Summarize(m Metric, results []Result) Summary {
	all := make([]float64, len(results))
	for i := range results {
		all[i] = m.Of(&results[i])
	}
	return SummaryOf(all)
}

// SummaryOf takes the middle of some figures and their extremes.
func SummaryOf(all []float64) Summary {
	if len(all) == 0 {
		return Summary{}
	}
	all = slices.Clone(all)
	slices.Sort(all)
	return Summary{Median: Median(all), Least: all[0], Most: all[len(all)-1]}
}

// Median is the middle of sorted figures, at least one: of an even number, what lies halfway
// between the two in the middle.
func Median(sorted []float64) float64 {
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func describeMachine(m *measure.Machine) string {
	return fmt.Sprintf("%s, %s, %s %s, %s, fdatasync p50 %.0f µs (max %.0f), three files side by side %s/s, load average before %.1f",
		plural(m.Cores, "core"), m.GoVersion, m.System, m.Kernel, m.FileSystem, m.SyncP50, m.SyncMax, Size(m.DiskRate), m.Load)
}
