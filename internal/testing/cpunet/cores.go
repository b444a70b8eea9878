package cpunet

import (
	"sync"
	"time"
)

// quantum is how much work a process does before the next one gets its turn.
const quantum = 3 * time.Millisecond

// cores runs the processes that have work in turn, as a kernel does.
type cores struct {
	mu       sync.Mutex
	idle     int
	runnable []*Process
	slowdown time.Duration // multiplies all costs
}

// job is work for a process. done runs when its cost is spent.
type job struct {
	cost time.Duration
	done func()
}

// spend queues a job. A process does its jobs in order.
func (c *cores) spend(p *Process, j job) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.jobs = append(p.jobs, j); !p.scheduled {
		p.scheduled, c.runnable = true, append(c.runnable, p)
		c.dispatchLocked()
	}
}

// dispatchLocked gives each idle core to the next runnable process.
func (c *cores) dispatchLocked() {
	for ; c.idle > 0 && len(c.runnable) > 0; c.idle-- {
		p, taken, cost := c.runnable[0], 0, time.Duration(0)
		for ; taken < len(p.jobs) && cost < quantum; taken++ {
			cost += p.jobs[taken].cost
		}
		batch := p.jobs[:taken:taken]
		c.runnable, p.jobs = c.runnable[1:], p.jobs[taken:]
		time.AfterFunc(cost*c.slowdown, func() { c.finish(p, batch) })
	}
}

// finish ends a process's turn.
func (c *cores) finish(p *Process, batch []job) {
	for _, j := range batch {
		j.done()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.scheduled = len(p.jobs) > 0; p.scheduled {
		c.runnable = append(c.runnable, p)
	}
	c.idle++
	c.dispatchLocked()
}
