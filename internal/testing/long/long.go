// Package long selects the tests that are too slow for a plain "go test ./...".
//
// They run if COPYCAT_LONG is set, as by "make test-long", or if -run selects them. A test binary
// that imports this package also accepts -long, which runs them too and extends the process tests
// to soak length.
//
// With COPYCAT_LONG=ci, which .ci/run sets, only the long tests that [Required] lists run.
package long

import (
	"flag"
	"os"
	"testing"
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

// Only skips the test unless long tests are enabled, -run selected it, or CI requires it.
// In CI, a required test that is skipped for another reason fails.
func Only(t testing.TB) {
	t.Helper()
	switch {
	case os.Getenv(Variable) == CI && isRequired(t):
		t.Cleanup(func() {
			if t.Skipped() {
				t.Error("skipped, although CI requires this test")
			}
		})
	case !enabled() && flag.Lookup("test.run").Value.String() == "":
		t.Skip("long test: run make test-long, or set " + Variable + "=1")
	}
}

// Seeds is Size for a number of random runs, of which CI makes all.
func Seeds[N ~int | ~int64 | ~uint64](quick, full N) N {
	if os.Getenv(Variable) == CI {
		return full
	}
	return Size(quick, full)
}

// Size returns full if all long tests are enabled, and quick otherwise.
func Size[N ~int | ~int64 | ~uint64](quick, full N) N {
	if enabled() {
		return full
	}
	return quick
}
