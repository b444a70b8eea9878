package report

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/measure"
)

// Comparison is a scenario that several systems went through, in alternating
// runs.
type Comparison struct {
	Format   int             `json:"format"`
	Scenario string          `json:"scenario"`
	About    string          `json:"about"`
	Command  string          `json:"command"`
	Began    time.Time       `json:"began"`
	Took     time.Duration   `json:"took_ns"`
	Rounds   int             `json:"rounds"`
	Machine  measure.Machine `json:"machine"` // before the first run
	Cases    []Case          `json:"cases"`
}

// Case is one row of a scenario: the same flags for all contenders.
type Case struct {
	Name       string      `json:"name"`
	Flags      []string    `json:"flags"`
	Measure    string      `json:"measure"` // selects the metrics
	Contenders []Contender `json:"contenders"`
	// Release names the build of CopyCat in the working tree.
	Release string `json:"release,omitempty"`
}

// Contender is a system, or a variant of one, in a case. The first one is that
// which the others are compared with.
type Contender struct {
	Name     string   `json:"name"`
	Flags    []string `json:"flags,omitempty"` // beside those of the case
	Settings string   `json:"settings,omitempty"`
	// Skipped says why there are no runs; Failed why there are fewer than rounds.
	Skipped string `json:"skipped,omitempty"`
	Failed  string `json:"failed,omitempty"`

	Runs    []Result           `json:"runs"`
	Summary map[string]Summary `json:"summary"`
	// Ratio is the first contender's median divided by this one's, so that a reader who divides the figures of a
	// table gets it too. Its range is that of the ratios within each round in which both ran.
	Ratio map[string]Summary `json:"ratio,omitempty"`
}

// Metrics are the figures by which the case's contenders are compared.
func (c *Case) Metrics() (out []Metric) {
	switch c.Measure {
	case KindSites:
		for _, row := range c.siteRows() {
			for center := range row.Milliseconds {
				out = append(out, siteMetric(row.Figure, center))
			}
		}
		return out
	case KindFleet:
		return c.fleetMetrics()
	case KindLatency:
		return []Metric{p50, p99}
	case KindImport:
		return []Metric{p50, p99, imported}
	case KindTraffic:
		return []Metric{perByte}
	case KindLarge:
		return cycleMetrics
	case KindUpkeep:
		return []Metric{perMonth}
	case KindRate:
		return []Metric{p99, p50, given, cpu, rss, anonymous}
	case KindBytes:
		return []Metric{rate, share, p99, cpu, rss}
	case KindMixed:
		return []Metric{rate, p50, p99, written, cpu, rss, anonymous}
	case KindSteady:
		return []Metric{disk2, disk1, given}
	case KindOverload:
		return []Metric{rate, offered, p50, p99, memory1, memory2}
	case KindIdle:
		return []Metric{idleCPU, idleSent, memory, rss, anonymous, create, reopen}
	case KindFailover:
		return []Metric{silence}
	case KindTakeover:
		return []Metric{takeover}
	case KindRecovery:
		return []Metric{committed, stored, rss}
	case KindDisk:
		return []Metric{nodeDisk}
	}
	return []Metric{rate, p50, p99, p999, cpu, rss, anonymous}
}

// limits are those of the first run that has any, or nil.
func (c *Case) limits() *Limits {
	for _, k := range c.Contenders {
		if len(k.Runs) > 0 && k.Runs[0].Limits != nil {
			return k.Runs[0].Limits
		}
	}
	return nil
}

// siteRows has the first row of each figure that any run measured.
func (c *Case) siteRows() (rows []SiteRow) {
	for _, k := range c.Contenders {
		for i := range k.Runs {
			for _, row := range k.Runs[i].Sites {
				if !slices.ContainsFunc(rows, func(old SiteRow) bool { return old.Figure == row.Figure }) {
					rows = append(rows, row)
				}
			}
		}
	}
	return rows
}

// Sum fills in what follows from the runs: summaries, ratios and settings.
func (c *Case) Sum() {
	metrics := c.Metrics()
	for i := range c.Contenders {
		k := &c.Contenders[i]
		k.Summary, k.Ratio = nil, nil
		if len(k.Runs) == 0 {
			continue
		}
		k.Settings = k.Runs[0].Settings
		k.Summary = make(map[string]Summary)
		for _, m := range metrics {
			k.Summary[m.Key] = Summarize(m, k.Runs)
			if ratios := paired(m, c.Contenders[0].Runs, k.Runs); i > 0 && m.Ratio != 0 && len(ratios) > 0 {
				if k.Ratio == nil {
					k.Ratio = make(map[string]Summary)
				}
				k.Ratio[m.Key] = ratioOf(c.Contenders[0].Summary[m.Key], k.Summary[m.Key], SummaryOf(ratios))
			}
		}
	}
}

// ratioOf divides two medians. The quotient can lie outside the rounds' range only if one contender missed a round.
func ratioOf(first, other, rounds Summary) Summary {
	if first.Median <= 0 || other.Median <= 0 { // most runs measured nothing
		return rounds
	}
	ratio := first.Median / other.Median
	return Summary{Median: ratio, Least: min(rounds.Least, ratio), Most: max(rounds.Most, ratio)}
}

// diskRate is the median of what the disk took before each run: single probes differ by a factor of three.
func (c *Case) diskRate() float64 {
	var rates []float64
	for _, k := range c.Contenders {
		for i := range k.Runs {
			rates = append(rates, k.Runs[i].Machine.DiskRate)
		}
	}
	return SummaryOf(rates).Median
}

// ThroughputRatios divides the first contender's throughput by the second's, round by round.
func (c *Case) ThroughputRatios() []float64 {
	return paired(rate, c.Contenders[0].Runs, c.Contenders[1].Runs)
}

// paired divides the figures of the same rounds. Rounds in which one of them
// measured nothing have no ratio.
func paired(m Metric, base, other []Result) (ratios []float64) {
	for i := range base {
		for j := range other {
			if base[i].Run != other[j].Run {
				continue
			}
			if a, b := m.Of(&base[i]), m.Of(&other[j]); a > 0 && b > 0 {
				ratios = append(ratios, a/b)
			}
		}
	}
	return ratios
}

// WriteComparisons writes a file of comparisons.
func WriteComparisons(w io.Writer, all []Comparison) error {
	e := json.NewEncoder(w)
	e.SetIndent("", " ")
	if err := e.Encode(all); err != nil {
		return fmt.Errorf("write comparisons: %w", err)
	}
	return nil
}

// ReadComparisons reads what WriteComparisons wrote.
func ReadComparisons(from io.Reader) ([]Comparison, error) {
	var all []Comparison
	if err := json.NewDecoder(from).Decode(&all); err != nil {
		return nil, fmt.Errorf("read comparisons: %w", err)
	}
	var errs []error
	for _, c := range all {
		if c.Format > Format {
			errs = append(errs, fmt.Errorf("comparison %s: %w: %d, this program knows %d", c.Scenario, ErrNewerFormat, c.Format, Format))
		}
	}
	return all, errors.Join(errs...)
}
