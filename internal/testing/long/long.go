// Package long selects the tests that are too slow for a plain "go test ./...".
//
// They run if COPYCAT_LONG is set, as by "make test-long", or if -run selects them. A test binary
// that imports this package also accepts -long, which runs them too and extends the process tests
// to soak length.
package long

import (
	"flag"
	"os"
	"testing"
)

// Variable is the environment variable that enables long tests, unless it is empty or "0".
const Variable = "COPYCAT_LONG"

var soak = flag.Bool("long", false, "run the long tests too, at soak length")

// Soak reports whether -long was given.
func Soak() bool { return *soak }

func enabled() bool {
	value := os.Getenv(Variable)
	return Soak() || (value != "" && value != "0")
}

// Only skips the test unless long tests are enabled or -run selected it.
func Only(t testing.TB) {
	t.Helper()
	if !enabled() && flag.Lookup("test.run").Value.String() == "" {
		t.Skip("long test: run make test-long, or set " + Variable + "=1")
	}
}

// Size returns full if long tests are enabled, and quick otherwise.
func Size[N ~int | ~int64 | ~uint64](quick, full N) N {
	if enabled() {
		return full
	}
	return quick
}
