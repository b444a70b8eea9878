package report

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// shown are the metrics of a comparison's table: those that are compared, and
// those that tell how much the runs are worth.
func shown(measure string) (out []Metric) {
	for _, m := range Metrics(measure) {
		switch m.Key {
		case given.Key, disk.Key, share.Key, sent.Key, others.Key, allocs.Key, threads.Key, stored.Key, memory1.Key, disk1.Key,
			offered.Key, roundTrip.Key, late.Key, dropped.Key:
		default:
			if m.Ratio == 0 {
				continue
			}
		}
		out = append(out, m)
	}
	return out
}

// CaseTable shows a case to people at a terminal.
func CaseTable(w io.Writer, c *Case) error {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%s    %s\n", c.Name, strings.Join(c.Flags, " "))
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	head, rows := table(c)
	for _, cells := range append([][]string{head}, rows...) {
		fmt.Fprintln(t, strings.Join(cells, "\t")+"\t")
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("write table: %w", err)
	}
	for _, line := range remarks(c) {
		fmt.Fprintln(&b, line)
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write table: %w", err)
	}
	return nil
}

// busy is how many cores other programs may use before a table says so: below
// it, it is what any system does now and then.
const busy = 0.2

// table has a row for each contender that ran: medians, the first metric with
// its spread, and the ratios of the first contender to it. That others used the
// machine in some run, and that there were errors, has a column only where it is so.
func table(c *Case) (head []string, rows [][]string) {
	metrics := shown(c.kind())
	if !slices.ContainsFunc(c.Contenders, func(k Contender) bool { return k.Summary[others.Key].Most >= busy }) {
		metrics = slices.DeleteFunc(metrics, func(m Metric) bool { return m.Key == others.Key })
	}
	failures := slices.ContainsFunc(c.Contenders, func(k Contender) bool { return errorsOf(k.Runs) != "0" })
	head = append(head, "system")
	for i, m := range metrics {
		name := m.Name
		if i == 0 && repeated(c) {
			name += " (least to most)"
		}
		if byWorstRun(m) {
			name += " (worst run)"
		}
		head = append(head, name)
	}
	if failures {
		head = append(head, "errors")
	}
	var compared []Metric
	for _, m := range metrics {
		if len(c.Contenders) > 1 && (m.Ratio != 0 && len(compared) < 2 || m.Key == cpu.Key) {
			compared = append(compared, m)
			head = append(head, m.Name+" ratio")
		}
	}
	for i := range c.Contenders {
		k := &c.Contenders[i]
		if len(k.Runs) == 0 {
			continue
		}
		row := []string{k.Name}
		for i, m := range metrics {
			s := k.Summary[m.Key]
			cell := m.Show(s.Median)
			if byWorstRun(m) {
				cell = m.Show(s.Most)
			}
			if i == 0 && len(k.Runs) > 1 {
				cell += fmt.Sprintf(" (%s to %s)", m.Show(s.Least), m.Show(s.Most))
			}
			row = append(row, cell)
		}
		if failures {
			row = append(row, errorsOf(k.Runs))
		}
		for _, m := range compared {
			row = append(row, ratio(k, m))
		}
		rows = append(rows, row)
	}
	return head, rows
}

// byWorstRun reports whether a metric tells what a run is worth: a median would
// hide two runs of five that were disturbed.
func byWorstRun(m Metric) bool {
	return m.Key == others.Key || m.Key == late.Key || m.Key == dropped.Key
}

// repeated reports whether some contender ran more than once: one run has no spread.
func repeated(c *Case) bool {
	return slices.ContainsFunc(c.Contenders, func(k Contender) bool { return len(k.Runs) > 1 })
}

// ratio is the first contender's figure through this one's, with the spread that it has.
func ratio(k *Contender, m Metric) string {
	s, ok := k.Ratio[m.Key]
	switch {
	case !ok:
		return "-"
	case len(k.Runs) == 1:
		return digits(s.Median)
	}
	return fmt.Sprintf("%s (%s to %s)", digits(s.Median), digits(s.Least), digits(s.Most))
}

// Markdown is a comparison as a part of a document.
func Markdown(w io.Writer, c *Comparison) error {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%s\n\n", c.About)
	rounds := plural(c.Rounds, "round")
	if slices.ContainsFunc(c.Cases, func(one Case) bool { return len(one.Contenders) > 1 }) {
		rounds += ", alternating"
	}
	fmt.Fprintf(&b, "Measured %s by `%s`: %s. %s: %s.\n", c.Began.Format("2006-01-02"), c.Command, rounds, c.Machine.Processor, describeMachine(&c.Machine))
	for i := range c.Cases {
		markdownCase(&b, &c.Cases[i])
	}
	settings := settingsOf(c)
	if len(settings) > 0 {
		b.WriteString("\nSettings: ")
		b.WriteString(strings.Join(settings, ". "))
		b.WriteString(".\n")
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write comparison: %w", err)
	}
	return nil
}

func markdownCase(b *strings.Builder, c *Case) {
	fmt.Fprintf(b, "\n**%s** (`%s`)\n\n", c.Name, strings.Join(c.Flags, " "))
	head, rows := table(c)
	fmt.Fprintf(b, "| %s |\n|%s\n", strings.Join(head, " | "), " --- |"+strings.Repeat(" ---: |", len(head)-1))
	for _, cells := range rows {
		fmt.Fprintf(b, "| %s |\n", strings.Join(cells, " | "))
	}
	for _, line := range verdicts(c) {
		fmt.Fprintf(b, "\n%s\n", line)
	}
	for _, line := range remarks(c) {
		fmt.Fprintf(b, "\n%s\n", strings.Join(strings.Fields(line), " "))
	}
}

// judged are the metrics by which a case is decided. Where the rate was given, it
// is what the proposals waited and cost.
func judged(kind string) []Metric {
	switch kind {
	case fixedRate:
		return []Metric{p99, cpu}
	case overTime:
		return []Metric{memory2, disk2}
	}
	return Metrics(kind)[:1]
}

// verdicts name the best peer by each metric that decides, and say who is ahead.
func verdicts(c *Case) (lines []string) {
	if len(c.Contenders) < 2 || len(c.Contenders[0].Runs) == 0 {
		return nil
	}
	if c.kind() == Beside {
		return burdens(c)
	}
	for _, m := range judged(c.kind()) {
		if k := bestPeer(c, m); k != nil {
			r := k.Ratio[m.Key]
			lines = append(lines, fmt.Sprintf("%s by %s: %s. %s has %s times its figure%s: %s.",
				field(c), m.Name, k.Name, c.Contenders[0].Name, digits(r.Median), spread(k, r), standing(k, m))+headroom(c, k, m))
		}
	}
	return lines
}

// headroom says how the yardstick compares with a peer, if it took part.
func headroom(c *Case, peer *Contender, m Metric) string {
	for i := range c.Contenders {
		k := &c.Contenders[i]
		if ratios := paired(m, k.Runs, peer.Runs); k.Name == Yardstick && len(ratios) > 0 {
			r := summarize(ratios)
			return fmt.Sprintf(" Copies without consensus have %s times%s.", digits(r.Median), spread(k, r))
		}
	}
	return ""
}

// burdens say how many times as long the p99 is beside each trouble as alone, in the same round.
func burdens(c *Case) (lines []string) {
	for i := range c.Contenders[1:] {
		k := &c.Contenders[i+1]
		if ratios := paired(p99, k.Runs, c.Contenders[0].Runs); len(ratios) > 0 {
			r := summarize(ratios)
			lines = append(lines, fmt.Sprintf("%s: p99 is **%s** times as long as alone%s.", k.Name, digits(r.Median), spread(k, r)))
		}
	}
	return lines
}

// field says of how many a peer is the best one.
func field(c *Case) string {
	peers := make(map[string]bool)
	for _, k := range c.Contenders {
		peers[family(k.Name)] = true
	}
	delete(peers, Yardstick)
	if len(peers) <= 2 { // with the first contender
		return "The only peer measured,"
	}
	return "Best peer"
}

// bestPeer is the one with the best median; a variant of the first contender is no peer, nor is the yardstick.
func bestPeer(c *Case, m Metric) (best *Contender) {
	base := family(c.Contenders[0].Name)
	for i := range c.Contenders[1:] {
		k := &c.Contenders[i+1]
		if _, compared := k.Ratio[m.Key]; !compared || family(k.Name) == base || k.Name == Yardstick {
			continue
		}
		if best == nil || float64(m.Ratio)*(k.Summary[m.Key].Median-best.Summary[m.Key].Median) > 0 {
			best = k
		}
	}
	return best
}

func spread(k *Contender, r Summary) string {
	if len(k.Runs) == 1 {
		return ""
	}
	return fmt.Sprintf(" (%s to %s)", digits(r.Least), digits(r.Most))
}

// standing says who of the first contender and a peer is ahead.
func standing(k *Contender, m Metric) string {
	when := "in each round"
	if len(k.Runs) == 1 {
		when = "in the one round"
	}
	r := k.Ratio[m.Key]
	switch {
	case m.Ratio > 0 && r.Least > 1, m.Ratio < 0 && r.Most < 1:
		return "ahead " + when
	case m.Ratio > 0 && r.Most < 1, m.Ratio < 0 && r.Least > 1:
		return "**behind** " + when
	}
	return "even with it: the rounds disagree"
}

// family is the system that a variant is of.
func family(name string) string {
	first, _, _ := strings.Cut(name, ",")
	return first
}

func settingsOf(c *Comparison) (out []string) {
	seen := make(map[string]bool)
	for i := range c.Cases {
		for _, k := range c.Cases[i].Contenders {
			line := k.Name + ": " + k.Settings
			if k.Settings != "" && !seen[line] {
				seen[line] = true
				out = append(out, line)
			}
		}
	}
	return out
}

// Line is a run in a few words, for progress.
func Line(r *Result) string {
	var parts []string
	for _, m := range Metrics(r.Measure) {
		if m.Ratio != 0 && len(parts) < 4 {
			parts = append(parts, m.Name+" "+m.Show(m.Of(r)))
		}
	}
	line := "    " + strings.Join(parts, ", ")
	if r.CoresOthers >= busy {
		line += fmt.Sprintf(", DISTURBED: others used %s cores", digits(r.CoresOthers))
	}
	if r.Errors.Skipped > 0 {
		line += fmt.Sprintf(", %d changes skipped by snapshots", r.Errors.Skipped)
	}
	if r.Errors.Any() {
		line += fmt.Sprintf(", ERRORS: %s: %s", errorsOf([]Result{*r}), r.Errors.First)
	}
	return line
}
