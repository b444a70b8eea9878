package sched

import (
	"sync"
	"sync/atomic"
)

// Pool runs workers whose steps rarely block. It replaces a worker that is blocked in a step, as by a
// hung read, so that only the group of that step stalls. A group is in one step at a time, so the number of
// groups bounds the pool.
type Pool struct {
	size    int
	work    func(*Worker)
	running sync.WaitGroup
	surplus atomic.Int64 // workers that are to end

	mu      sync.Mutex
	workers map[*Worker]observation
}

// observation is what the last Tick saw of a worker.
type observation struct {
	edges   uint64
	blocked bool
}

// Worker is one goroutine of a Pool.
type Worker struct {
	pool  *Pool
	edges atomic.Uint64 // beginnings and ends of steps: odd during one
}

// Start runs work in size goroutines. work returns when there will be no more steps, or when Retire says so.
func (p *Pool) Start(size int, work func(*Worker)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.size, p.work, p.workers = size, work, make(map[*Worker]observation)
	p.addLocked(size)
}

func (p *Pool) addLocked(n int) {
	for range n {
		w := &Worker{pool: p}
		p.workers[w] = observation{}
		p.running.Go(func() {
			p.work(w)
			p.mu.Lock()
			defer p.mu.Unlock()
			delete(p.workers, w)
		})
	}
}

// Tick replaces the workers that have been in one step since the last Tick, and reports whether it found
// new ones. It starts two for each, so that it gets past hundreds of blocking groups within a few ticks.
func (p *Pool) Tick() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	free, newlyBlocked := 0, 0
	for w, last := range p.workers {
		edges := w.edges.Load()
		blocked := edges%2 == 1 && edges == last.edges
		if !blocked {
			free++
		} else if !last.blocked {
			newlyBlocked++
		}
		p.workers[w] = observation{edges, blocked}
	}
	wanted := max(p.size, 2*newlyBlocked)
	p.surplus.Store(int64(free - wanted))
	p.addLocked(wanted - free)
	return newlyBlocked > 0
}

// Wait returns when all workers have ended. No Tick may run meanwhile.
func (p *Pool) Wait() { p.running.Wait() }

// Step runs one step.
func (w *Worker) Step(step func()) {
	w.edges.Add(1)
	step()
	w.edges.Add(1)
}

// Retire reports whether the worker must end, because the pool has too many.
func (w *Worker) Retire() bool { return w.pool.surplus.Load() > 0 && w.pool.surplus.Add(-1) >= 0 }
