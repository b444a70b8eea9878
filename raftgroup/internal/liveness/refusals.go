package liveness

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// probeTicks is how many ticks a node is asked for after its connection
// broke. More than one: the end of a process closes one socket after the other.
const probeTicks = 5

// refusedFor is how long a refusal counts, unless the node is heard of before.
const refusedFor = 10 * time.Second

// Refusals is what a host knows of nodes whose connections broke. It has a lock
// of its own, which is held over no call of anybody else's.
type Refusals struct {
	mu   sync.Mutex
	list []*brokenNode // ordered by node: a replay must not depend on map order
	some atomic.Bool   // whether any of them refuses
}

func (r *Refusals) at(node id.Node) (int, bool) {
	return slices.BinarySearchFunc(r.list, node, func(b *brokenNode, n id.Node) int { return b.node.Compare(n) })
}

// Broke notes that a connection with a node broke; false: it is asked for already.
func (r *Refusals) Broke(node id.Node) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	i, known := r.at(node)
	if !known {
		r.list = slices.Insert(r.list, i, &brokenNode{node: node, probes: probeTicks})
	}
	return !known
}

// Refused notes that nobody listens where a node was.
func (r *Refusals) Refused(node id.Node, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i, known := r.at(node)
	if !known {
		r.list = slices.Insert(r.list, i, &brokenNode{node: node})
	}
	r.list[i].since, r.list[i].probes = now, 0
	r.some.Store(true)
}

// Heard forgets a node that is there.
func (r *Refusals) Heard(node id.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.at(node); known {
		r.removeLocked(func(b *brokenNode) bool { return b.node == node })
	}
}

func (r *Refusals) removeLocked(which func(*brokenNode) bool) {
	r.list = slices.DeleteFunc(r.list, which)
	r.some.Store(slices.ContainsFunc(r.list, func(b *brokenNode) bool { return !b.since.IsZero() }))
}

// Refuses tells whether a node has refused a connection lately.
func (r *Refusals) Refuses(node id.Node) bool { return r.RefusedSince(node, time.Time{}) }

// RefusedSince reports whether a node has refused a connection after t, and has not connected since.
func (r *Refusals) RefusedSince(node id.Node, t time.Time) bool {
	if !r.some.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	i, known := r.at(node)
	return known && r.list[i].since.After(t)
}

// Next counts a tick: who is to be asked for once more.
func (r *Refusals) Next(now time.Time) (probes []id.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.list {
		if b.probes > 0 {
			b.probes--
			probes = append(probes, b.node)
		}
	}
	if len(r.list) > 0 {
		r.removeLocked(func(b *brokenNode) bool {
			return b.probes == 0 && (b.since.IsZero() || now.Sub(b.since) >= refusedFor)
		})
	}
	return probes
}

// brokenNode is a node whose connection broke, until it is heard of again.
type brokenNode struct {
	node   id.Node
	probes int       // that are left
	since  time.Time // when it refused; zero: it has not
}

// Any reports, without taking the lock, whether some node refuses connections.
func (r *Refusals) Any() bool { return r.some.Load() }
