package liveness

import (
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/id"
)

// OwnerWatch names the nodes that a voter monitors for the sessions that expire early. Neither list has duplicates.
type OwnerWatch struct {
	Owners    []id.Node // have such a session
	Witnesses []id.Node // the other voters, whose messages show that the voter's own links work
}

// Owners merges the OwnerWatch of all groups on a host, so that each node is monitored once. It is safe for concurrent use.
type Owners[T comparable] struct {
	mu    sync.Mutex
	nodes []*ownerNode[T] // ordered by node: a replay must not depend on map order
}

type ownerNode[T comparable] struct {
	node      id.Node
	groups    []T // in which it has a session
	witnessed int // groups in which it is a witness
}

// Replace changes what a group monitors. The caller passes what it had set before.
func (o *Owners[T]) Replace(g T, before, after OwnerWatch) {
	if slices.Equal(before.Owners, after.Owners) && slices.Equal(before.Witnesses, after.Witnesses) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, node := range before.Owners {
		n := o.ensureLocked(node)
		n.groups = slices.DeleteFunc(n.groups, func(other T) bool { return other == g })
	}
	for _, node := range before.Witnesses {
		o.ensureLocked(node).witnessed--
	}
	for _, node := range after.Owners {
		n := o.ensureLocked(node)
		n.groups = append(n.groups, g)
	}
	for _, node := range after.Witnesses {
		o.ensureLocked(node).witnessed++
	}
	o.nodes = slices.DeleteFunc(o.nodes, func(n *ownerNode[T]) bool { return len(n.groups) == 0 && n.witnessed == 0 })
}

func (o *Owners[T]) findLocked(node id.Node) (int, bool) {
	return slices.BinarySearchFunc(o.nodes, node, func(n *ownerNode[T], node id.Node) int { return n.node.Compare(node) })
}

func (o *Owners[T]) ensureLocked(node id.Node) *ownerNode[T] {
	i, known := o.findLocked(node)
	if !known {
		o.nodes = slices.Insert(o.nodes, i, &ownerNode[T]{node: node})
	}
	return o.nodes[i]
}

// Monitored lists all owners and witnesses.
func (o *Owners[T]) Monitored() (nodes []id.Node) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, n := range o.nodes {
		nodes = append(nodes, n.node)
	}
	return nodes
}

// GroupsOf lists the groups in which a node is an owner.
func (o *Owners[T]) GroupsOf(node id.Node) []T {
	o.mu.Lock()
	defer o.mu.Unlock()
	if i, known := o.findLocked(node); known {
		return slices.Clone(o.nodes[i].groups)
	}
	return nil
}
