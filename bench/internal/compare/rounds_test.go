//go:build system

package compare

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/report"
)

func mustMeasure(t *testing.T, r *runner, p *preset, systems []string, seconds, warmup float64, rounds int) report.Case {
	t.Helper()
	c, err := r.measure(t.Context(), p, systems, seconds, warmup, rounds)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// scriptedNeighbors use so many cores in each run, and none after the last.
type scriptedNeighbors []float64

func (*scriptedNeighbors) awaitQuiet(context.Context) {}

func (n *scriptedNeighbors) watch() func(time.Duration) float64 {
	var cores float64
	if len(*n) > 0 {
		cores, *n = (*n)[0], (*n)[1:]
	}
	return func(time.Duration) float64 { return cores }
}

func TestDisturbedRunsAreRepeatedAndResumed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := &options{systems: systems, rounds: 1, dir: dir, doc: "tables.md"}
	both := []entrant{ours, plain(etcd)}
	s := &scenario{cases: []preset{{name: "first", entrants: both}, {name: "second", entrants: both}}}
	seen := 0
	for _, step := range []struct {
		name      string
		resume    bool
		ourRate   float64 // another rate makes another program
		neighbors scriptedNeighbors
		runs      string
		err       error
	}{
		{"a short disturbance", false, 1, scriptedNeighbors{1}, "copycat copycat etcd copycat etcd", nil},
		{"a lasting one", false, 1, scriptedNeighbors{0, 0, 0, 1, 1, 1}, "copycat etcd copycat etcd etcd etcd", report.ErrDisturbed},
		{"resumed", true, 1, nil, "etcd", nil},
		{"resumed with another build", true, 2, nil, "copycat copycat", nil},
	} {
		programs := map[string]string{copycat: fake(t, dir, copycat, step.ourRate), etcd: fake(t, dir, etcd, 1)}
		j, err := openJournal(filepath.Join(dir, resultsFile), step.resume, programs)
		if err != nil {
			t.Fatal(err)
		}
		r := &runner{programs: programs, scratch: dir, stderr: io.Discard, neighbors: &step.neighbors, journal: j, release: "0.8"}
		var published strings.Builder
		_, err = r.scenario(t.Context(), o, s, io.Discard, func(c report.Comparison) error { return report.Markdown(&published, &c) })
		names, _ := calls(t, dir)
		if runs := strings.Join(names[seen:], " "); runs != step.runs || !errors.Is(err, step.err) {
			t.Errorf("%s: ran %s, with error %v", step.name, runs, err)
		}
		seen = len(names)
		tables := len(s.cases)
		if step.err != nil {
			tables = 0
		}
		if text := published.String(); strings.Count(text, "release 0.8") != tables || strings.Contains(text, "other programs") {
			t.Errorf("%s: published %s", step.name, text)
		}
	}
}

func TestOverlappingRunsKeepTheirResultsAndAreRepeatedTogether(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	programs := map[string]string{copycat: fake(t, dir, copycat, 6), etcd: fake(t, dir, etcd, 2)}
	r := &runner{programs: programs, dir: dir, scratch: dir, stderr: io.Discard, neighbors: &scriptedNeighbors{1}}
	c := mustMeasure(t, r, &preset{entrants: []entrant{ours, plain(etcd)}, atOnce: 2}, systems, 1, 0, 1)
	names, _ := calls(t, dir)
	if err := c.CheckUndisturbed(); err != nil || len(names) != 4 || !slices.Equal(c.ThroughputRatios(), []float64{3}) {
		t.Errorf("ran %v, with ratios %v and error %v", names, c.ThroughputRatios(), err)
	}
}

func TestSavedDisturbedRunsAreNotPublished(t *testing.T) {
	t.Parallel()
	usual := report.Result{Machine: measure.Machine{DiskRate: 1e9}}
	for _, spoiled := range []report.Result{{Machine: usual.Machine, CoresOthers: 1}, {Machine: measure.Machine{DiskRate: 1e8}}} {
		k := report.Contender{Runs: []report.Result{usual, spoiled, usual}}
		plots := t.TempDir()
		err := publish(&report.Comparison{Scenario: "headline", Cases: []report.Case{{Contenders: []report.Contender{k}}}}, "", plots)
		if written, _ := os.ReadDir(plots); !errors.Is(err, report.ErrDisturbed) || len(written) > 0 {
			t.Errorf("wrote %v, with error %v", written, err)
		}
	}
}

func TestRedrawContinuesAfterADisturbedScenario(t *testing.T) {
	t.Parallel()
	saved := func(name string, others float64) report.Comparison {
		k := report.Contender{Name: copycat, Runs: []report.Result{{CoresOthers: others}}}
		return report.Comparison{Format: report.Format, Scenario: name, Cases: []report.Case{{Measure: report.KindLoad, Contenders: []report.Contender{k}}}}
	}
	dir := t.TempDir()
	file := filepath.Join(dir, resultsFile)
	if err := writeFile(file, []report.Comparison{saved("groups", 1), saved("headline", 0)}); err != nil {
		t.Fatal(err)
	}
	if err := show(file, "", dir, io.Discard); !errors.Is(err, report.ErrDisturbed) {
		t.Errorf("got %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, "headline.svg")); err != nil {
		t.Error(err)
	}
}

func TestWorkingTreeNamesItsRelease(t *testing.T) {
	t.Parallel()
	if got, err := releaseOf(t.Context(), "../../.."); err != nil || !regexp.MustCompile(`^\d+\.\d+`).MatchString(got) {
		t.Errorf("%q, %v", got, err)
	}
}
