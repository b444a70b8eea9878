package snapfiles

import (
	"errors"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

// slotsPerSource is how many transfer workers may fetch from one node. However slow it is, the rest serve other nodes.
const slotsPerSource = sched.TransferWorkers * 3 / 4

// ErrPostponed says that a fetch waits for a slot of its source, and that its job will run again.
var ErrPostponed = errors.New("fetch is postponed")

// sourceSlots counts the transfer workers that fetch from each node. A job that finds no slot waits here, without
// a worker. Like the workers' queue, this holds at most two jobs of a group.
type sourceSlots struct {
	mu      sync.Mutex
	taken   map[id.Node]int
	waiting map[id.Node][]func()
}

// take takes a slot of a node. If none is free, it keeps job for wake and returns false.
func (s *sourceSlots) take(node id.Node, job func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken[node] >= slotsPerSource {
		lazymap.Put(&s.waiting, node, append(s.waiting[node], job))
		return false
	}
	lazymap.Put(&s.taken, node, s.taken[node]+1)
	return true
}

func (s *sourceSlots) release(node id.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken[node]--
	if s.taken[node] == 0 {
		delete(s.taken, node)
	}
}

// wake queues one waiting job for each free slot. A woken job may choose another source or need none, and
// leave its slot free. So every job calls wake when it ends, and not only when it releases a slot.
func (s *sourceSlots) wake(queue *sched.JobQueue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for node, jobs := range s.waiting {
		n := min(len(jobs), slotsPerSource-s.taken[node])
		for _, job := range jobs[:n] {
			queue.Add(job)
		}
		clear(jobs[:n])
		s.waiting[node] = jobs[n:]
		if n == len(jobs) {
			delete(s.waiting, node)
		}
	}
}
