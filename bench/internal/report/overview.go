package report

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// Overview writes a comparison as one Markdown table, with a row for each case and a column for each
// system. It suits scenarios in which a system enters each case once.
func Overview(w io.Writer, c *Comparison) error {
	var systems, notes []string
	for _, one := range c.Cases {
		for _, k := range one.Contenders {
			if !slices.Contains(systems, family(k.Name)) {
				systems = append(systems, family(k.Name))
			}
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\n| op/s (p99, RSS) | %s | ratio to the best peer |\n| --- |%s\n", strings.Join(systems, " | "), strings.Repeat(" ---: |", len(systems)+1))
	for i := range c.Cases {
		one := &c.Cases[i]
		cells := slices.Repeat([]string{"-"}, len(systems)+1)
		for _, k := range one.Contenders {
			if len(k.Runs) == 0 {
				continue
			}
			median := func(m Metric) string { return m.Show(k.Summary[m.Key].Median) }
			cells[slices.Index(systems, family(k.Name))] = fmt.Sprintf("%s (%s, %s)", median(rate), median(p99), median(rss))
			if n := errorsOf(k.Runs); n != "0" {
				notes = append(notes, fmt.Sprintf("%s: %s: errors: %s", one.Name, k.Name, n))
			}
			if used := k.Summary[others.Key].Most; used >= busy {
				notes = append(notes, fmt.Sprintf("%s: %s: other programs used up to %s cores", one.Name, k.Name, digits(used)))
			}
		}
		if k := bestPeer(one, rate); k != nil {
			cells[len(systems)] = ratio(k, rate)
		}
		fmt.Fprintf(&b, "| %s | %s |\n", one.Name, strings.Join(cells, " | "))
		for _, line := range remarks(one) {
			notes = append(notes, one.Name+": "+line)
		}
	}
	if len(notes) > 0 {
		fmt.Fprintf(&b, "\n- %s\n", strings.Join(notes, "\n- "))
	}
	if _, err := io.WriteString(w, b.String()); err != nil {
		return fmt.Errorf("write overview: %w", err)
	}
	return nil
}
