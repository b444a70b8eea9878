// Package long assigns tests to the tiers of CONTRIBUTING.md. COPYCAT_LONG selects the tier:
//
//   - Without it, the [Medium] tests and the long ones, which call [Only], are skipped.
//   - With "ci", which .ci/run sets, the medium tests run, and the long tests that [Required] lists.
//     They use a part of the seeds and of the releases.
//   - With "1", which ".ci/run all" sets, everything runs.
//
// A test that -run selects runs in any tier. A test binary that imports this package also accepts -long,
// which runs everything and extends the process tests to soak length.
package long

import (
	"flag"
	"os"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/released"
)

// Variable is the environment variable that enables all long tests, unless it is empty, "0" or CI.
const Variable = "COPYCAT_LONG"

// CI is the value of Variable that enables the required long tests.
const CI = "ci"

var soak = flag.Bool("long", false, "run the long tests too, at soak length")

// Soak reports whether -long was given.
func Soak() bool { return *soak }

func enabled() bool {
	value := os.Getenv(Variable)
	return Soak() || (value != "" && value != "0" && value != CI)
}

func inCI() bool { return os.Getenv(Variable) == CI }

// selected reports whether -run has chosen the running test.
func selected() bool { return flag.Lookup("test.run").Value.String() != "" }

// Medium skips the test in a plain "go test ./...", and nowhere else. Unlike a long test, it needs no entry
// in .ci/long-tests, and it runs under the race detector.
func Medium(t testing.TB) {
	t.Helper()
	if quickTier := !enabled() && !inCI() && !raceDetector; quickTier && !selected() {
		t.Skip("medium test: run .ci/run, or set " + Variable + "=" + CI)
	}
}

// Only skips the test unless long tests are enabled, -run selected it, or CI requires it.
// In CI, a required test that is skipped for another reason fails.
func Only(t testing.TB) {
	t.Helper()
	switch {
	case inCI() && isRequired(t):
		t.Cleanup(func() {
			if t.Skipped() {
				t.Error("skipped, although CI requires this test")
			}
		})
	case !enabled() && !selected():
		t.Skip("long test: run make test-long, or set " + Variable + "=1")
	}
}

// Seeds is Size for a number of random runs. CI makes a third of the full number, and never fewer than quick.
func Seeds[N ~int | ~int64 | ~uint64](quick, full N) N {
	if inCI() {
		return max(quick, Third(full))
	}
	return Size(quick, full)
}

// Third returns a long test's number of random runs: a third of full in CI, rounded up, and otherwise full.
func Third[N ~int | ~int64 | ~uint64](full N) N { return InGate((full+2)/3, full) }

// InGate returns gate in CI, and otherwise full.
func InGate[N ~int | ~int64 | ~uint64](gate, full N) N {
	if inCI() {
		return gate
	}
	return full
}

// Builds declares that a test compiles another copy of the tree: a commit, or an edited working tree if commit is empty.
// Each copy costs about a minute, so the test fails in the gate, unless the copy is the last release.
func Builds(t testing.TB, commit string) {
	t.Helper()
	if inCI() && !selected() && commit != released.Last().Commit {
		t.Fatal("the gate builds only the last release: make this a long test that is neither cited nor in .ci/long-tests")
	}
}

// Size returns full if all long tests are enabled, and quick otherwise.
func Size[N ~int | ~int64 | ~uint64](quick, full N) N {
	if enabled() {
		return full
	}
	return quick
}
