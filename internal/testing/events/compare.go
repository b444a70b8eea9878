package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/testing/events/table"
)

// Node IDs, election timeouts and the order of goroutines differ between runs, so a row that looks worse is repeated.
const (
	clearRuns = 4 // suffice if every new run is worse than every old one
	maxRuns   = 7 // of these, each build may have one outlier
)

type measure struct {
	name, unit string
	floor      int // a smaller difference is noise
	of         func(table.Cost) int
}

var measures = []measure{
	{"longest write", " ms", 200, func(c table.Cost) int { return int(c.LongestWrite.Milliseconds()) }},
	{"pauses", "", 2, func(c table.Cost) int { return c.Pauses }},
	{"until current", " ms", 200, func(c table.Cost) int { return int(c.UntilCurrent.Milliseconds()) }},
	{"WAN", " KiB", 64, func(c table.Cost) int { return c.WANBytes >> 10 }},
	{"elections", "", 2, func(c table.Cost) int { return c.Elections }},
	{"backup", " KiB", 16, func(c table.Cost) int { return c.BackupBytes >> 10 }},
	{"settled write", " ms", 20, func(c table.Cost) int { return int(c.SettledWrite.Milliseconds()) }},
	{"settled read", " ms", 20, func(c table.Cost) int { return int(c.SettledRead.Milliseconds()) }},
}

func (m measure) isWorse(before, after int) bool { return after-before >= max(m.floor, (before+1)/2) }

func (m measure) sorted(runs []table.Cost) (values []int) {
	for _, cost := range runs {
		values = append(values, m.of(cost))
	}
	slices.Sort(values)
	return values
}

func (m measure) median(runs []table.Cost) int { return m.sorted(runs)[len(runs)/2] }

// sampler returns the nth run of one row on one build.
type sampler func(n int) (table.Cost, error)

// comparison holds equally many runs of a row on both builds.
type comparison struct{ before, after []table.Cost }

// compare repeats a row until each measure is either cleared or confirmed as worse.
func compare(before, after sampler) (c comparison, _ error) {
	for n := range maxRuns {
		oldCost, err := before(n)
		if err != nil {
			return c, err
		}
		newCost, err := after(n)
		if err != nil {
			return c, err
		}
		c.before, c.after = append(c.before, oldCost), append(c.after, newCost)
		if !slices.ContainsFunc(measures, c.isUndecided) {
			break
		}
	}
	return c, nil
}

// isWorse compares the worst old run with the best new one, after dropping so many outliers of each build.
func (c comparison) isWorse(m measure, outliers int) bool {
	return m.isWorse(m.sorted(c.before)[len(c.before)-1-outliers], m.sorted(c.after)[outliers])
}

func (c comparison) isConfirmed(m measure) bool {
	if len(c.after) == maxRuns {
		return c.isWorse(m, 1)
	}
	return len(c.after) >= clearRuns && c.isWorse(m, 0)
}

func (c comparison) isUndecided(m measure) bool {
	outliers := min(1, len(c.after)-1)
	return c.isWorse(m, outliers) && !c.isConfirmed(m)
}

func (c comparison) regressions() []string { return c.describe(c.isConfirmed) }

func (c comparison) String() string {
	applies := func(m measure) bool { return m.median(c.before) > 0 || m.median(c.after) > 0 }
	return fmt.Sprintf("%dx  %s", len(c.after), strings.Join(c.describe(applies), ", "))
}

func (c comparison) describe(include func(measure) bool) (parts []string) {
	for _, m := range measures {
		if include(m) {
			parts = append(parts, fmt.Sprintf("%s %d -> %d%s", m.name, m.median(c.before), m.median(c.after), m.unit))
		}
	}
	return parts
}
