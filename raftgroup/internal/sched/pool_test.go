package sched

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// Hundreds of steps block. A step behind them runs within a few ticks, and the pool shrinks again afterwards.
func TestPoolGetsPastBlockedSteps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size, blocking = 4, 500
		steps, release := make(chan func(), blocking+1), make(chan struct{})
		var workers atomic.Int64
		var p Pool
		p.Start(size, func(w *Worker) {
			workers.Add(1)
			defer workers.Add(-1)
			for step := range steps {
				if w.Step(step); w.Retire() {
					return
				}
			}
		})
		for range blocking {
			steps <- func() { <-release }
		}
		var ran atomic.Bool
		steps <- func() { ran.Store(true) }
		for range 14 {
			synctest.Wait()
			p.Tick()
		}
		if synctest.Wait(); !ran.Load() {
			t.Error("the last step has not run")
		}
		close(release)
		for range 2 * blocking {
			synctest.Wait()
			p.Tick()
			steps <- func() {}
		}
		if synctest.Wait(); workers.Load() != size {
			t.Errorf("%d workers are left", workers.Load())
		}
		close(steps)
		p.Wait()
	})
}
