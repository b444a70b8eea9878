package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/rig"
)

// Released programs use all of loopLimit to clean up after their handlers are cancelled.
func TestDrainingTakesNothingFromTheTimeToCleanUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		own := rig.New(t, 1, 1).Nodes[0]
		own.Start()
		probe, stop := newQuorumProbe(t.Context(), own.Host)
		defer stop()
		for timeout, wantDrain := range map[time.Duration]time.Duration{time.Hour: drainLimit, loopLimit + drainLimit/2: drainLimit / 2, loopLimit: 0} {
			n, began := new(Node), time.Now()
			var cancelled time.Time
			n.loops.admit(func() {}, Loop{IsIntake: true}) // neither loop ever finishes
			n.loops.admit(func() { cancelled = time.Now() }, Loop{})
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			n.endLoops(ctx, probe)
			cancel()
			if drain, cleanUp := cancelled.Sub(began), time.Since(cancelled); drain != wantDrain || cleanUp != loopLimit {
				t.Errorf("within %v, a handler has %v to finish and then %v to clean up", timeout, drain, cleanUp)
			}
		}
	})
}
