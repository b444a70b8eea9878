//go:build system

package long

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

func setFlag(t *testing.T, name, value string) {
	set := func(value string) {
		if err := flag.Set(name, value); err != nil {
			t.Error(err)
		}
	}
	old := flag.Lookup(name).Value.String()
	t.Cleanup(func() { set(old) })
	set(value)
}

func TestSelection(t *testing.T) {
	for _, c := range []struct {
		variable, long, run string
		runs, full          bool
	}{
		{long: "false"},
		{variable: "0", long: "false"},
		{variable: "1", long: "false", runs: true, full: true},
		{variable: CI, long: "false"},
		{long: "true", runs: true, full: true},
		{long: "false", run: "TestSelection", runs: true},
	} {
		t.Setenv(Variable, c.variable)
		setFlag(t, "long", c.long)
		setFlag(t, "test.run", c.run)
		ran := false
		t.Run("long test", func(t *testing.T) {
			Only(t)
			ran = true
		})
		ranMedium := false
		t.Run("medium test", func(t *testing.T) {
			Medium(t)
			ranMedium = true
		})
		if ranMedium != (c.runs || c.variable == CI || raceDetector) {
			t.Errorf("%+v: ran a medium test: %t", c, ranMedium)
		}
		if full := Size(1, 2) == 2; ran != c.runs || full != c.full {
			t.Errorf("%+v: ran %t, full size %t", c, ran, full)
		}
	}
}

func TestShareOfSeeds(t *testing.T) {
	setFlag(t, "long", "false")
	for variable, want := range map[string][3]int{"": {2, 2, 32}, CI: {7, 2, 11}, "1": {20, 3, 32}} {
		t.Setenv(Variable, variable)
		if got := [3]int{Seeds(2, 20), Seeds(2, 3), Third(32)}; got != want {
			t.Errorf("%s=%s: %v seeds, want %v", Variable, variable, got, want)
		}
	}
}

// fatalRecorder records a call of Fatal.
type fatalRecorder struct {
	testing.TB
	failed bool
}

func (r *fatalRecorder) Fatal(...any) { r.failed = true }

func TestGateRefusesFurtherBuilds(t *testing.T) {
	for _, c := range []struct {
		variable, run, commit string
		fails                 bool
	}{
		{variable: CI, commit: released.Commit("0.1"), fails: true},
		{variable: CI, commit: released.Last().Commit},
		{variable: CI, commit: released.Commit("0.2"), fails: true},
		{variable: CI, fails: true},
		{variable: CI, run: "TestGate"},
		{variable: "1"},
	} {
		t.Setenv(Variable, c.variable)
		setFlag(t, "test.run", c.run)
		test := &fatalRecorder{TB: t}
		if Builds(test, c.commit); test.failed != c.fails {
			t.Errorf("%+v: failed %t", c, test.failed)
		}
	}
}

// named is a test under another name.
type named struct {
	testing.TB
	name string
}

func (n named) Name() string { return n.name }

func TestCISelectsCitedAndListedTests(t *testing.T) {
	root := t.TempDir()
	for file, text := range map[string]string{
		"docs/guarantees.md": "| Order | `copycat.TestCited`, `raftgroup/internal/hosttest.TestHosts` |\n",
		".ci/long-tests":     "# wal.TestInAComment\nwal.TestCold* # a pattern\n",
	} {
		file = filepath.Join(root, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(Variable, CI)
	setFlag(t, "long", "false")
	setFlag(t, "test.run", "")
	for _, c := range []struct {
		dir, test string
		runs      bool
	}{
		{".", "TestCited", true},
		{".", "TestCited/subtest", true},
		{".", "TestCitedToo", false},
		{"raftgroup/internal/hosttest", "TestHosts", true},
		{"raftgroup", "TestHosts", false},
		{"wal", "TestCited", false},
		{"wal", "TestColdSpace", true},
		{"wal", "TestInAComment", false},
	} {
		ran := false
		t.Run("long test", func(t *testing.T) {
			dir := filepath.Join(root, c.dir)
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			t.Chdir(dir)
			Only(named{t, c.test})
			ran = true
		})
		if ran != c.runs {
			t.Errorf("%+v: ran %t", c, ran)
		}
	}
}
