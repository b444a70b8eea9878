// Package leaks looks for goroutines that outlive tests which run nodes.
package leaks

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// patience is for memberlist's last probes: they outlive its Shutdown by up to eight probe
// intervals, and goleak waits for less than half a second.
const patience = 2 * time.Minute

// Run runs the tests, and returns the exit code: 1 also where they pass and a goroutine stays.
func Run(m *testing.M) int {
	if code := m.Run(); code != 0 {
		return code
	}
	err := goleak.Find()
	for deadline := time.Now().Add(patience); err != nil && time.Now().Before(deadline); {
		err = goleak.Find()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
