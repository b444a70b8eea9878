package liveness

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Change says how the nodes differ from the previous look.
type Change struct {
	// Nodes have come, gone or changed. Groups with a member or a session there must wake.
	Nodes map[id.Node]bool
	// Placement says that the change may call for moves in other groups too. A NonVoting node never does.
	Placement bool
}

// NodesChanged counts a tick, and compares the nodes with the previous look now and then. Pings also show a new
// process, but leaders decide by gossip, which may be later. It looks even while no group is quiesced, so that a
// leader that is about to quiesce misses no change. The return or removal of a node that was down is a change too.
// removed may be nil.
func (w *Watch[T]) NodesChanged(dir api.Directory, removed func(id.Node) bool, degraded []id.Node, now time.Time) (c Change, changed bool) {
	w.mu.Lock()
	w.ticks++
	if w.ticks%nodesInterval != 1 && len(w.returned) == 0 {
		w.mu.Unlock()
		return c, false
	}
	down := slices.Collect(maps.Keys(w.down))
	w.mu.Unlock()
	nodes := dir.Nodes()
	slices.SortFunc(nodes, compareNodes)
	c.Nodes = make(map[id.Node]bool)
	for _, d := range down {
		if removed != nil && removed(d.Node) != d.Removed || slices.ContainsFunc(nodes, func(n api.Node) bool { return n.ID == d.Node }) {
			c.Nodes[d.Node] = true
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, node := range w.returned {
		c.Nodes[node] = true
	}
	if w.lastSeen != nil {
		c.addDiffering(nodes, w.lastSeen)
		c.addDiffering(w.lastSeen, nodes)
	}
	for _, n := range nodes {
		c.Placement = c.Placement || !n.IsClient() && slices.Contains(degraded, n.ID) != slices.Contains(w.degraded, n.ID)
	}
	w.lastSeen, w.degraded, w.returned = nodes, degraded, nil
	if c.Placement {
		w.changedAt = now
	}
	changed = c.Placement || len(c.Nodes) > 0
	if changed {
		w.version++
	}
	if changed || w.uptimes == nil {
		w.uptimes = w.uptimes.next(nodes, now)
	}
	return c, changed
}

func compareNodes(a, b api.Node) int { return a.ID.Compare(b.ID) }

// addDiffering adds the nodes that the sorted others lack, or describe differently.
func (c *Change) addDiffering(nodes, others []api.Node) {
	for _, n := range nodes {
		if i, found := slices.BinarySearchFunc(others, n, compareNodes); !found || others[i] != n {
			c.Nodes[n.ID], c.Placement = true, c.Placement || !n.IsClient()
		}
	}
}

// Spread puts the quiesced leaders that a change concerns in line to be woken. If it matters to placement, the
// others are put in line for NextReviews.
func (w *Watch[T]) Spread(c Change, self id.Node, ordered []T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.Placement {
		w.reviews = nil
	}
	var concerned []T
	for _, g := range ordered {
		switch r := w.groups[g]; {
		case r == nil || r.Led:
		case c.Nodes[self] || r.involves(c.Nodes):
			concerned = append(concerned, g)
		case c.Placement:
			w.reviews = append(w.reviews, g)
		}
	}
	w.wakeAllLocked(concerned, id.Node{})
}

func (r *quietGroup[T]) involves(nodes map[id.Node]bool) bool {
	return slices.ContainsFunc(r.relies, func(on ReliedNode) bool { return nodes[on.Node] }) ||
		slices.ContainsFunc(r.down, func(d DownNode) bool { return nodes[d.Node] }) ||
		slices.ContainsFunc(r.Sessions, func(n id.Node) bool { return nodes[n] })
}

// NextReviews returns the leaders that check in this tick whether they can stay quiesced.
func (w *Watch[T]) NextReviews() []T {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := min(len(w.reviews), wakesPerTick)
	next := slices.Clone(w.reviews[:n])
	w.reviews = slices.Delete(w.reviews, 0, n)
	return next
}
