//go:build system

package scenario

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// The linearizability check needs unique values, and a node needs its calls in order.
func TestCallerSchedule(t *testing.T) {
	t.Parallel()
	values := map[string]bool{}
	for client := range 3 {
		calls, written := callerSchedule(client, 3, 0, time.Second), map[string]bool{}
		for _, c := range calls {
			if c.Op == remote.OpPut {
				values[c.Value], written[c.Key] = true, true
			}
		}
		sorted := slices.IsSortedFunc(calls, func(a, b remote.ScheduledCall) int { return cmp.Compare(a.At, b.At) })
		if len(calls) != 120 || len(written) != callerKeys || !sorted {
			t.Errorf("client %d makes %d calls and writes %d keys; sorted: %v", client, len(calls), len(written), sorted)
		}
	}
	if len(values) != 3*20 {
		t.Errorf("%d different values", len(values))
	}
}

func TestOnlyCopyCatGetsNodesWithoutAVote(t *testing.T) {
	t.Parallel()
	for system, want := range map[string]int{"copycat": 2, "/built/copycat": 2, "etcd": 1, "/built/etcd": 1} {
		o, _, _ := parseWAN([]string{"-case", "callers", "-system", system}, t.Output())
		if got := o.cases[0].perCenter; got != want {
			t.Errorf("%s has %d nodes in each data center, want %d", system, got, want)
		}
	}
}
