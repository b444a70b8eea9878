package hostenv

import (
	"maps"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// stoppingFor is how long a node counts as stopping after it has said so. By then its leaders find it silent.
const stoppingFor = 10 * time.Second

// stoppingNodes holds when other nodes said that they shut down.
type stoppingNodes struct {
	mu       sync.Mutex
	since    map[id.Node]time.Time
	answered map[id.Node]bool // since this node began to stop
}

// NoteStopping records that a node shuts down.
func (e *Env) NoteStopping(node id.Node) {
	s, now := &e.stopping, e.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.since, func(_ id.Node, since time.Time) bool { return now.Sub(since) >= stoppingFor })
	lazymap.Put(&s.since, node, now)
}

// ForgetStopping undoes NoteStopping for a node that has connected again.
func (e *Env) ForgetStopping(node id.Node) {
	e.stopping.mu.Lock()
	defer e.stopping.mu.Unlock()
	delete(e.stopping.since, node)
}

// IsStopping reports whether another node has recently said that it shuts down.
func (e *Env) IsStopping(node id.Node, now time.Time) bool {
	e.stopping.mu.Lock()
	defer e.stopping.mu.Unlock()
	since, said := e.stopping.since[node]
	return said && now.Sub(since) < stoppingFor
}

// NotePong records that a node has answered a ping, if this node is stopping.
func (e *Env) NotePong(node id.Node) {
	if !e.Stopping.Load() {
		return
	}
	e.stopping.mu.Lock()
	defer e.stopping.mu.Unlock()
	lazymap.Put(&e.stopping.answered, node, true)
}

// HasAnswered reports whether a node has answered a ping since this node began to stop.
func (e *Env) HasAnswered(node id.Node) bool {
	e.stopping.mu.Lock()
	defer e.stopping.mu.Unlock()
	return e.stopping.answered[node]
}
