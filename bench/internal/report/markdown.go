package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// Markdown writes a comparison as a part of a document.
func Markdown(w io.Writer, c *Comparison) error {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%s\n\nMeasured %s by `%s`: %s in %v. %s: %s.\n", c.About, c.Began.Format(time.DateOnly), c.Command,
		plural(c.Rounds, "round"), c.Took.Round(time.Second), c.Machine.Processor, describeMachine(&c.Machine))
	for i := range c.Cases {
		b.WriteString(c.Cases[i].Markdown())
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// Markdown is a table with a row for each figure and a column for each contender, and the remarks on the runs.
// The columns are aligned, so that it also suits a terminal.
func (c *Case) Markdown() string {
	rows := [][]string{{""}}
	for _, k := range c.Contenders {
		rows[0] = append(rows[0], k.Name)
	}
	limits := c.limits()
	if limits != nil {
		rows[0] = append(rows[0], "limit")
	}
	if len(c.Contenders) > 1 {
		rows[0] = append(rows[0], "ratio to the best peer")
	}
	for _, m := range c.Metrics() {
		row := []string{m.Name}
		for i := range c.Contenders {
			row = append(row, c.Contenders[i].cell(m))
		}
		if limits != nil {
			row = append(row, limits.cell(m))
		}
		if len(c.Contenders) > 1 {
			row = append(row, c.ratioCell(m))
		}
		rows = append(rows, row)
	}
	title := fmt.Sprintf("**%s** (`%s`)", c.Name, strings.Join(c.Flags, " "))
	if c.Release != "" {
		title += ", release " + c.Release
	}
	text := "\n" + title + "\n\n" + markdownTable(rows)
	if lines := remarks(c); len(lines) > 0 {
		text += "\n- " + strings.Join(lines, "\n- ") + "\n"
	}
	return text
}

func (k *Contender) cell(m Metric) string {
	if len(k.Runs) == 0 {
		return failedCell
	}
	return k.Summary[m.Key].Text(m.Show)
}

func (l *Limits) cell(m Metric) string {
	if limit := l.of(m); limit > 0 {
		return m.Show(limit)
	}
	return "-"
}

const failedCell = "failed"

// ratioCell is bold if the first contender's median is worse.
func (c *Case) ratioCell(m Metric) string {
	peer := c.bestPeer(m)
	if peer == nil {
		return "-"
	}
	ratio := peer.Ratio[m.Key]
	text := ratio.Text(digits)
	if len(c.Contenders) > 2 {
		text += ", " + peer.Name
	}
	if float64(m.Ratio)*(ratio.Median-1) < 0 {
		return "**" + text + "**"
	}
	return text
}

// bestPeer has the best median. A variant of the first contender counts only in a case without other systems.
func (c *Case) bestPeer(m Metric) (best *Contender) {
	foreign := func(k Contender) bool { return family(k.Name) != family(c.Contenders[0].Name) }
	onlyVariants := !slices.ContainsFunc(c.Contenders, foreign)
	for i, k := range c.Contenders {
		if _, compared := k.Ratio[m.Key]; !compared || !onlyVariants && !foreign(k) {
			continue
		}
		if best == nil || float64(m.Ratio)*(k.Summary[m.Key].Median-best.Summary[m.Key].Median) > 0 {
			best = &c.Contenders[i]
		}
	}
	return best
}

// family is the system of which a contender is a variant.
func family(name string) string {
	first, _, _ := strings.Cut(name, ",")
	return first
}

// markdownTable takes the first row as the head.
func markdownTable(rows [][]string) string {
	widths := slices.Repeat([]int{len("---:")}, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	var b strings.Builder
	for n, row := range rows {
		fmt.Fprintf(&b, "| %-*s |", widths[0], row[0])
		for i := 1; i < len(row); i++ {
			fmt.Fprintf(&b, " %*s |", widths[i], row[i])
		}
		if n == 0 {
			fmt.Fprintf(&b, "\n| %s |", strings.Repeat("-", widths[0]))
			for _, width := range widths[1:] {
				fmt.Fprintf(&b, " %s: |", strings.Repeat("-", width-1))
			}
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// remarks lists what limits the worth of a case's figures: missing runs, errors, other programs and a slow disk.
func remarks(c *Case) (lines []string) {
	usual := c.diskRate()
	for _, k := range c.Contenders {
		add := func(text string) { lines = append(lines, k.Name+": "+strings.Join(strings.Fields(text), " ")) }
		if why := cmp.Or(k.Skipped, k.Failed); why != "" {
			add("FAILED: " + why)
		}
		for i := range k.Runs {
			if caveat := k.Runs[i].Caveat; caveat != "" && !slices.Contains(lines, caveat) {
				lines = append(lines, caveat)
			}
			for _, trouble := range troubles(&k.Runs[i], usual) {
				add(fmt.Sprintf("round %d: %s", k.Runs[i].Run, trouble))
			}
		}
	}
	return lines
}

func troubles(r *Result, usualDiskRate float64) (out []string) {
	if e := r.Errors; e.Any() || e.Warnings > 0 {
		out = append(out, fmt.Sprintf("%d proposals failed, %d missing or out of order, %d unfinished, %d warnings; the first: %s",
			e.Failed, e.Broken, e.Unfinished, e.Warnings, e.First))
	}
	if why := Crowding(r.CoresOthers); why != "" {
		out = append(out, why)
	}
	if warning := diskWarning(r, usualDiskRate); warning != "" {
		out = append(out, warning)
	}
	return out
}

// Line sums up a run of the case, for progress.
func (c *Case) Line(r *Result) string {
	var parts []string
	one := Case{Measure: c.Measure, Contenders: []Contender{{Runs: []Result{*r}}}}
	for _, m := range one.Metrics() {
		parts = append(parts, m.Name+" "+m.Show(m.Of(r)))
	}
	if r.Errors.Skipped > 0 {
		parts = append(parts, fmt.Sprintf("%d changes skipped by snapshots", r.Errors.Skipped))
	}
	return strings.Join(append(parts, troubles(r, 0)...), "; ")
}
