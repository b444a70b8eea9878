package virtual

import (
	"testing"
	"time"
)

// RunEmpty is Run without nodes, for tests that start their own on the cluster's network and disks.
// Its watchdog is patient, because such tests share the CPU with tests in real time.
func RunEmpty(t *testing.T, test func(*testing.T, *Cluster)) {
	t.Helper()
	run(t, Options{Tick: 10 * time.Second}, test)
}
