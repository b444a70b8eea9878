//go:build system

package compare

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// fake makes a program that notes its name and its flags, and answers with a
// result of a given rate; without one it fails. It runs the shell commands first.
func fake(t *testing.T, dir, name string, rate float64, commands ...string) string {
	t.Helper()
	result, err := json.Marshal(report.Result{Format: report.Format, System: name, OpsPerSecond: rate})
	if err != nil {
		t.Fatal(err)
	}
	last := fmt.Sprintf("echo '%s' > \"$json\"", result)
	if rate == 0 {
		last = "echo it went wrong >&2; exit 1"
	}
	script := fmt.Sprintf(`#!/bin/sh
echo "%s $*" >> "%s/calls"
while [ $# -gt 1 ]; do [ "$1" = -json ] && json=$2; shift; done
%s
`, name, dir, strings.Join(append(commands, last), "\n"))
	file := filepath.Join(dir, name)
	// A process that another test starts meanwhile would have the file open for
	// writing until it executes, and the kernel executes no such file.
	syscall.ForkLock.RLock()
	err = os.WriteFile(file, []byte(script), 0o755)
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func calls(t *testing.T, dir string) (names []string, all string) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, "calls"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(data)) {
		name, _, _ := strings.Cut(line, " ")
		names = append(names, name)
	}
	return names, string(data)
}

// TestRoundsAlternate: each round begins with another system; what cannot be
// built is left out, what fails is told, and each run gets the case's flags
// and its own.
func TestRoundsAlternate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var progress bytes.Buffer
	r := &runner{
		programs: map[string]string{"copycat": fake(t, dir, "copycat", 200), "etcd": fake(t, dir, "etcd", 100), "nats": fake(t, dir, "nats", 0)},
		broken:   map[string]string{"dragonboat": "no such module"},
		dir:      t.TempDir(), scratch: t.TempDir(), stderr: &progress, planned: 15,
	}
	p := preset{name: "row", flags: []string{"-outstanding", "7"}, entrants: []entrant{ours, plain(etcd), variant(etcd, "other", "-more"), plain(nats), plain(dragonboat)}}
	c := mustMeasure(t, r, &p, []string{"copycat", "etcd", "nats", "dragonboat"}, 1.5, 2, 3)
	names, all := calls(t, dir)
	want := []string{
		"copycat", "etcd", "etcd", "nats", // dragonboat
		"etcd", "etcd", "nats", "copycat",
		"etcd", "nats", "copycat", "etcd",
	}
	if !slices.Equal(names, want) {
		t.Errorf("order %v, want %v", names, want)
	}
	if strings.Count(all, "-outstanding 7 -seconds 1.5 -warmup 2 ") != 12 || strings.Count(all, " -more ") != 3 {
		t.Errorf("flags:\n%s", all)
	}
	told := fmt.Sprint(failures(&c))
	if !strings.Contains(told, "row: nats: round 1: no result") || !strings.Contains(told, "; round 3") || !strings.Contains(told, "dragonboat: no such module") || strings.Contains(told, "etcd") {
		t.Errorf("what failed is told as %s", told)
	}
	if len(c.Contenders) != 5 || c.Contenders[1].Ratio["ops_per_second"].Median != 2 || len(c.Contenders[2].Runs) != 3 {
		t.Errorf("case %+v", c)
	}
	if k := c.Contenders[3]; len(k.Runs) != 0 || !strings.Contains(k.Failed, "it went wrong") {
		t.Errorf("the one that fails: %+v", k)
	}
	if k := c.Contenders[4]; k.Skipped != "no such module" {
		t.Errorf("the one that is absent: %+v", k)
	}
	if left, err := os.ReadDir(r.dir); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	if !strings.Contains(progress.String(), "run 15 of 15") {
		t.Errorf("progress:\n%s", &progress)
	}
}

// TestRunsOfProcesses: bench gets the case's flags, and hands the system's own ones to the nodes.
func TestRunsOfProcesses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	r := &runner{self: fake(t, dir, "bench", 1), programs: map[string]string{"etcd": "/built/etcd"}, dir: t.TempDir(), scratch: t.TempDir(), stderr: t.Output()}
	p := preset{command: "wan", flags: outstanding(7), entrants: []entrant{etcdUnwatched}}
	c := mustMeasure(t, r, &p, []string{"etcd"}, 1, 2, 1)
	const want = "bench wan -runs 1 -system /built/etcd -system-flags -watch=false -outstanding 7 -seconds 1 -warmup 2 "
	if _, got := calls(t, dir); !strings.HasPrefix(got, want) || len(c.Contenders[0].Runs) != 1 {
		t.Errorf("ran %q, want %q: %+v", got, want, c)
	}
}

func TestAmong(t *testing.T) {
	t.Parallel()
	p := preset{entrants: []entrant{ours, plain(etcd), natsAcked}}
	for chosen, want := range map[string]string{"copycat etcd nats": "copycat etcd nats", "nats etcd nats": "nats etcd", "dragonboat": ""} {
		var got []string
		for _, e := range p.among(strings.Fields(chosen)) {
			got = append(got, e.system)
		}
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s: %q, want %q", chosen, got, want)
		}
	}
}

func TestAllCommandLine(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]int{
		"-h": 0, "-quick -thorough": 2, "-rounds 0": 2, "-scenario moon": 2, "-match none": 2, "-doc /nonexistent": 1, "-redraw -results /nonexistent": 1,
	} {
		var said bytes.Buffer
		if code := All(t.Context(), strings.Fields(args), io.Discard, &said); code != want || said.Len() == 0 {
			t.Errorf("%s: exit code %d, says %s", args, code, &said)
		}
	}
}

func TestCommandLine(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"-h"}, 0, "backpressure"},
		{[]string{"-systems", "copycat,riak", "-scenario", "moon", "-rounds", "0"}, 2, "riak"},
		{[]string{"-scenario", "moon"}, 2, "moon"},
		{[]string{"-rounds", "0"}, 2, "rounds"},
		{[]string{"stray"}, 2, "stray"},
		{[]string{"-json", "/nonexistent/dir/x", "-systems", "copycat", "-dir", "/nonexistent"}, 1, "nonexistent"},
		{[]string{"-match", "no case has this name", "-doc", "/nonexistent"}, 2, "no case has"}, // emptied the document's table once
		{[]string{"-scenario", "backpressure", "-systems", "nats"}, 2, "match"},
	} {
		var out, progress bytes.Buffer
		if code := Run(t.Context(), c.args, &out, &progress); code != c.code || !strings.Contains(progress.String(), c.says) {
			t.Errorf("%v: exit code %d, says %s", c.args, code, &progress)
		}
	}
	var out, progress bytes.Buffer
	if code := Report(t.Context(), []string{"-json", "/nonexistent"}, &out, &progress); code != 1 {
		t.Errorf("report of nothing: exit code %d, %s", code, &progress)
	}
}

// TestBuildFails: the reason is the compiler's, and shows what is missing.
func TestBuildFails(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	dir := filepath.Join(root, "bench", "peers", "etcd")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"go.mod": "module x\n\ngo 1.27.0\n", "main.go": "package main\n\nimport _ \"x/absent\"\n\nfunc main() {}\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := build(t.Context(), root, t.TempDir(), "etcd", Platform{}); err == nil || !strings.Contains(err.Error(), "x/absent") {
		t.Errorf("error %v", err)
	}
}

// An interruption during the builds leaves every system broken, so that no run notices it.
func TestInterruptedScenarioKeepsItsTable(t *testing.T) {
	t.Parallel()
	o, _, done := parse([]string{"-scenario", "headline", "-dir", t.TempDir()}, io.Discard)
	if done {
		t.Fatal("the command line is refused")
	}
	r := &runner{stderr: io.Discard, broken: map[string]string{}}
	for _, p := range chosen(o, &o.scenarios[0]) {
		for _, e := range p.among(o.systems) {
			r.broken[e.system] = "signal: interrupt"
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := r.scenario(ctx, o, &o.scenarios[0], io.Discard, func(report.Comparison) error {
		t.Error("the table is replaced")
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("error %v", err)
	}
}

// TestTelling: a document does not name the files of the machine that made it.
func TestTelling(t *testing.T) {
	t.Parallel()
	got := Telling([]string{"-scenario", "lan", "-dir", "/somewhere", "--json=/x", "-match", "256 out", "-doc", "d.md", "-rounds=3"})
	if want := []string{"-scenario", "lan", "-match", `"256 out"`, "-rounds=3"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestMatch: a scenario may be run in part.
func TestMatch(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]int{"": 5, "-match 256": 2, "-match follower|pipelined": 2, "-most 10": 4} {
		o, _, _ := parse(strings.Fields("-scenario headline "+args), t.Output())
		if got := len(chosen(o, &o.scenarios[0])); got != want {
			t.Errorf("%q takes %d cases, want %d", args, got, want)
		}
	}
}

// A new measurement replaces only its scenario, or with -match its cases, and the saved results give the same files again.
func TestResultsAreKept(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := options{json: filepath.Join(dir, resultsFile), doc: filepath.Join(dir, "doc.md"), plots: dir}
	shown := func() string {
		doc, err := os.ReadFile(o.doc)
		plot, plotErr := os.ReadFile(filepath.Join(dir, "headline.svg"))
		if err := errors.Join(err, plotErr, os.WriteFile(o.doc, nil, 0o600), os.Remove(filepath.Join(dir, "headline.svg"))); err != nil {
			t.Fatal(err)
		}
		return string(doc) + string(plot)
	}
	measured := func(scenario string, rate float64, names ...string) {
		c := report.Comparison{Scenario: scenario, Rounds: 1}
		for i, name := range names {
			c.Cases = append(c.Cases, report.Case{Name: name, Contenders: []report.Contender{{Name: copycat, Runs: []report.Result{{OpsPerSecond: rate}}}}})
			c.Cases[i].Sum()
		}
		saved, err := openResults(&o)
		if err != nil {
			t.Fatal(err)
		}
		if err := saved.keep(c); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(o.doc, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	measured("headline", 1111, "a", "b", "dropped")
	measured("tail", 2222, "a")
	measured("headline", 3333, "a", "b")
	o.match = "b"
	measured("headline", 4444, "b")
	first := shown()
	for text, want := range map[string]int{"1,111": 0, "2,222": 1, "3,333": 2, "4,444": 2} {
		if got := strings.Count(first, text); got != want {
			t.Errorf("%s is %d times in the tables and the plot, want %d", text, got, want)
		}
	}
	if code := All(t.Context(), []string{"-redraw", "-results", dir, "-doc", o.doc, "-plots", dir}, io.Discard, t.Output()); code != 0 || shown() != first {
		t.Errorf("exit code %d, or the files differ", code)
	}
}

func TestPruneLeavesOnlySavedScenarios(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	part := func(name string) string { return "\n## Title\n\n<!-- results:" + name + " -->\ntable\n<!-- end -->\n" }
	doc, whole := filepath.Join(dir, "doc.md"), "# Tables\n"+part("headline")+part("sites")+part("renamed")
	for _, name := range []string{"doc.md", "headline.svg", "sites.svg"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(whole), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		saved       []report.Comparison
		code, plots int
		text        string
	}{
		{nil, 1, 2, whole},
		{[]report.Comparison{{Scenario: "sites"}}, 0, 1, "# Tables\n" + part("sites")},
	} {
		if err := writeFile(filepath.Join(dir, resultsFile), step.saved); err != nil {
			t.Fatal(err)
		}
		code := All(t.Context(), []string{"-prune", "-results", dir, "-doc", doc, "-plots", dir}, io.Discard, t.Output())
		text, _ := os.ReadFile(doc)
		plots, _ := filepath.Glob(filepath.Join(dir, "*.svg"))
		if code != step.code || string(text) != step.text || len(plots) != step.plots {
			t.Errorf("exit code %d, left %v and\n%s", code, plots, text)
		}
	}
}

// TestScenariosAreWhole: each case compares with CopyCat, and has a name of its own.
func TestScenariosAreWhole(t *testing.T) {
	t.Parallel()
	names := map[string]bool{}
	for _, s := range scenarios(&options{}) {
		for _, p := range s.cases {
			name := s.name + ", " + p.name
			isOurs := slices.Contains([]string{copycat, hashiraft, copycatbolt}, p.entrants[0].system)
			if names[name] || s.about == "" || s.seconds == 0 || !isOurs {
				t.Errorf("%s is twice, incomplete, or not about copycat", name)
			}
			names[name] = true
		}
	}
}

func TestJudge(t *testing.T) {
	t.Parallel()
	for want, rates := range map[string][]float64{
		"ok 0.95 (0.70 to 1.10)":        {95, 70, 110, 92, 99},
		"REGRESSED 0.80 (0.70 to 1.10)": {80, 70, 110, 85, 75},
		"UNCLEAR 0.85 (0.70 to 1.20)":   {80, 70, 110, 85, 120},
		"FAILED 1.00 row":               {100, 0, 100},
	} {
		c := report.Case{Name: "row", Contenders: make([]report.Contender, 2)}
		for round, rate := range rates {
			c.Contenders[0].Runs = append(c.Contenders[0].Runs, report.Result{Run: round, OpsPerSecond: rate})
			c.Contenders[1].Runs = append(c.Contenders[1].Runs, report.Result{Run: round, OpsPerSecond: 100})
		}
		var out strings.Builder
		err := judge(&out, []report.Case{c})
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) || errors.Is(err, errCheck) == strings.HasPrefix(want, "ok") {
			t.Errorf("want %q, got %v and %s", want, err, &out)
		}
	}
}

// The working tree's harness must still fit the last release.
func TestReleasesRun(t *testing.T) {
	long.Only(t)
	root, err := source(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	commit := lastRelease
	if err := runTool(t.Context(), root, "git", "cat-file", "-e", commit); err != nil {
		t.Skipf("the git history lacks %s: %v", commit, err)
	}
	program, err := build(t.Context(), root, t.TempDir(), commit, Platform{})
	if err != nil {
		t.Fatal(err)
	}
	r := &runner{programs: map[string]string{commit: program}, dir: t.TempDir(), scratch: t.TempDir(), stderr: t.Output()}
	c := mustMeasure(t, r, &preset{flags: outstanding(8, "-blocking"), entrants: []entrant{plain(commit)}}, systems, 2, 0, 1)
	if errs := failures(&c); len(errs) > 0 || c.Contenders[0].Runs[0].Ops == 0 {
		t.Errorf("%s measured nothing: %v", commit, errs)
	}
	c = mustMeasure(t, r, &preset{flags: outstanding(8, "-proposers", "all", "-call", "put"), entrants: []entrant{plain(commit)}}, systems, 2, 0, 1)
	if errs := failures(&c); len(errs) > 0 || c.Contenders[0].Runs[0].Ops == 0 {
		t.Errorf("%s measured no calls of a map: %v", commit, errs)
	}
}

// TestWhy guards reasons that filled a page, or named directories that no reader
// has: of what a program said, what failed is told, from the run's directory on.
func TestWhy(t *testing.T) {
	t.Parallel()
	const dir = "/tmp/copycat-compare-77"
	starting := "run 1 of 1: x is starting: 3 nodes, 9 structures\n    1 s  warming up  5 operations/s\n"
	for _, c := range []struct{ said, want string }{
		{"", ""},
		{starting, ""},
		{starting + "run 1: open x: context deadline exceeded\n", "open x: context deadline exceeded"},
		{starting + "run 1: open " + dir + "/copycat-bench-123/node0/log: no space\n", "open node0/log: no space"},
		{starting + "run 1: open: remove " + dir + ": busy", "open: remove : busy"},
		{"run 1: structure 1: no space\nstructure 2: no space\nstructure 3: no space\n", "structure 1: no space (and 2 more lines)"},
		{"panic: write " + dir + "/copycat-bench-9/node1/tan: no space\n\ngoroutine 7 [running]:\nmain.x()\n", "panic: write node1/tan: no space"},
		{"./main.go:3:8: undefined: a\n./main.go:4:8: undefined: b\n", "./main.go:3:8: undefined: a / ./main.go:4:8: undefined: b"},
		{"one\ntwo\nthree\nfour\n", "two / three / four"},
		{"run 1: " + strings.Repeat("ä", 300), strings.Repeat("ä", whyLength) + " …"},
	} {
		if got := why(c.said, dir); got != c.want {
			t.Errorf("%q: %q, want %q", c.said, got, c.want)
		}
	}
}
