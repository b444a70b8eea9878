package transport

import (
	"sync"

	"github.com/copycat-replication/copycat/id"
)

// quota bounds what is under way for other nodes: in all, and for one node half
// of that. So one whose handlers hang, or that takes no answers, or asks for too
// much, leaves room for everybody else.
type quota struct {
	limit int

	mu    sync.Mutex
	taken int
	by    map[id.Node]int // no zeros
}

func newQuota(limit int) *quota { return &quota{limit: limit, by: make(map[id.Node]int)} }

// acquire takes n units for a node, if it may have that many more.
func (q *quota) acquire(node id.Node, n int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.taken+n > q.limit || q.by[node]+n > max(q.limit/2, 1) {
		return false
	}
	q.taken += n
	q.by[node] += n
	return true
}

// release gives them back.
func (q *quota) release(node id.Node, n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.taken -= n
	if q.by[node] -= n; q.by[node] == 0 {
		delete(q.by, node)
	}
}
