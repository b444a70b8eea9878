package sched

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// onDisk runs a step as one disk call.
func onDisk(w *Worker, step func()) {
	var calls DiskCalls
	w.Watch(&calls)
	calls.Begin()
	defer calls.End()
	step()
}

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
				if w.Step(func() { onDisk(w, step) }); w.Retire() {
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

// A step that lasts for many ticks outside a disk call only waits for a CPU.
func TestPoolDoesNotGrowWithoutCPU(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 4
		var workers atomic.Int64
		var p Pool
		cpu := make(chan struct{})
		p.Start(size, func(w *Worker) {
			workers.Add(1)
			w.Step(func() {
				onDisk(w, func() {})
				<-cpu
			})
		})
		for range 5 {
			synctest.Wait()
			p.Tick()
		}
		if synctest.Wait(); workers.Load() != size {
			t.Errorf("%d workers have started", workers.Load())
		}
		close(cpu)
		p.Wait()
	})
}

// A closing host ticks no more and still needs steps, so the pool must never have fewer workers than its size.
func TestPoolDoesNotCountWorkersThatHaveRetired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 4
		var serving atomic.Int64
		var p Pool
		steps, disk, cpu := make(chan func(), 100), make(chan struct{}), make(chan struct{})
		p.Start(size, func(w *Worker) {
			serving.Add(1)
			for step := range steps {
				if w.Step(func() { onDisk(w, step) }); w.Retire() {
					break
				}
			}
			serving.Add(-1)
			<-cpu
		})
		tickAfter := func(n int, step func()) {
			for range n {
				steps <- step
			}
			synctest.Wait()
			p.Tick()
			synctest.Wait()
		}
		tickAfter(size, func() { <-disk })
		if tickAfter(0, nil); serving.Load() <= size {
			t.Fatal("the pool has not grown")
		}
		close(disk)
		for range 4 {
			tickAfter(20, func() {})
		}
		if serving.Load() != size {
			t.Errorf("%d workers serve", serving.Load())
		}
		close(steps)
		close(cpu)
		p.Wait()
	})
}
