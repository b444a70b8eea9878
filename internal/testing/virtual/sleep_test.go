//go:build system

package virtual

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
)

// Under the race detector, these sleeps crash the runtime if they start timers.
func TestZeroSleepStartsNoTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var sleepers sync.WaitGroup
		for range 8 {
			sleepers.Go(func() {
				for range 20_000 {
					Sleep(ctx, 0)
				}
			})
		}
		sleepers.Wait()
		if allocations := testing.AllocsPerRun(100, func() { Sleep(ctx, 0) }); allocations != 0 {
			t.Errorf("a sleep of no time makes %v allocations", allocations)
		}
		if !Sleep(ctx, 0) {
			t.Error("Sleep reports that a live context has ended")
		}
		cancel()
		if Sleep(ctx, 0) {
			t.Error("Sleep reports that a cancelled context is live")
		}
	})
}
