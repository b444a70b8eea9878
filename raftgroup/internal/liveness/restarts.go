package liveness

import (
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

const (
	// restartedFor is how long a node's process counts as new.
	restartedFor = 30 * time.Second
	// maxProcesses bounds the nodes that are remembered.
	maxProcesses = 4096
)

// Restarts tells a node that has restarted from one that was cut off, before gossip does. It is safe for concurrent use.
type Restarts struct {
	mu        sync.Mutex
	processes map[id.Node]process
}

type process struct {
	incarnation uint64
	newUntil    time.Time
}

// Connected records the process with which a connection was made.
func (r *Restarts) Connected(node id.Node, incarnation uint64, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, known := r.processes[node]
	if known && p.incarnation != incarnation {
		p.newUntil = now.Add(restartedFor)
	}
	if !known && len(r.processes) >= maxProcesses {
		clear(r.processes)
	}
	p.incarnation = incarnation
	lazymap.Put(&r.processes, node, p)
}

// Recent returns the incarnation of a node that has just restarted.
func (r *Restarts) Recent(node id.Node, now time.Time) (incarnation uint64, restarted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.processes[node]
	return p.incarnation, now.Before(p.newUntil)
}
