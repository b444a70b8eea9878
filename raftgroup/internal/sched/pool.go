package sched

import (
	"sync"
	"sync/atomic"
)

// Pool runs workers whose steps rarely block. It replaces a worker whose step is blocked in a disk call, as by a
// hung read, so that only the group of that step stalls. A worker that only waits for a CPU is not replaced, because
// more workers would wait longer. A group is in one step at a time, so the number of groups bounds the pool.
type Pool struct {
	size    int
	work    func(*Worker)
	running sync.WaitGroup
	surplus atomic.Int64 // workers that are to end; written under mu

	mu      sync.Mutex
	workers map[*Worker]observation // those that have not retired
}

// observation is what the last Tick saw of a worker.
type observation struct {
	edges   uint64
	blocked bool
}

// Worker is one goroutine of a Pool.
type Worker struct {
	pool  *Pool
	edges atomic.Uint64             // beginnings and ends of steps: odd during one
	disk  atomic.Pointer[DiskCalls] // of the group in the step
}

// DiskCalls counts a group's calls that may wait for a disk. The zero value has none.
type DiskCalls struct{ n atomic.Int32 }

// Begin counts a call until End.
func (c *DiskCalls) Begin() { c.n.Add(1) }

// End follows each Begin.
func (c *DiskCalls) End() { c.n.Add(-1) }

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
		p.running.Go(func() { p.work(w) })
	}
}

// Tick replaces the workers that have been in one step since the last Tick and wait for a disk, and reports
// whether it found new ones. It starts two for each, so that it gets past hundreds of blocking groups within a few ticks.
func (p *Pool) Tick() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	free, newlyBlocked := 0, 0
	for w, last := range p.workers {
		edges := w.edges.Load()
		inSameStep := edges%2 == 1 && edges == last.edges
		blocked := inSameStep && w.waitsForDisk()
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
	w.disk.Store(nil)
	w.edges.Add(1)
}

// Watch names the disk calls in which the present step may block.
func (w *Worker) Watch(calls *DiskCalls) { w.disk.Store(calls) }

func (w *Worker) waitsForDisk() bool {
	calls := w.disk.Load()
	return calls != nil && calls.n.Load() > 0
}

// Retire reports whether the worker must end, because the pool has too many. The worker no longer counts from then on,
// however long it takes to end. Otherwise the next Tick would retire another one in its place.
func (w *Worker) Retire() bool {
	p := w.pool
	if p.surplus.Load() <= 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	retires := p.surplus.Add(-1) >= 0
	if retires {
		delete(p.workers, w)
	}
	return retires
}
