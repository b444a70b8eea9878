package raftgroup

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
)

const (
	// auditPerPing is how many groups a ping asks about: with ten pings a second,
	// ten thousand quiet groups with one leader node are gone through in 16 s.
	auditPerPing = 64
	// wakesPerTick staggers the waking of many groups at once: each may have to
	// elect a leader.
	wakesPerTick = 256
	// nodesInterval is how often, in ticks, the watch looks whether the nodes
	// have changed.
	nodesInterval = 10
	// maxPing bounds what is decoded of a ping or pong.
	maxPing = 64 << 10
)

// nodeWatch stands in for the heartbeats of quiet groups: while any group rests
// on this node, the nodes that those groups rely on (of a follower the
// leader's, of a leader all members') are pinged with every tick. One that is
// silent for an election time-out, which follows the round trip to it (group_raftclock.go),
// that answers as another process, or whose connection breaks wakes all groups
// that rely on it, some hundred with each tick. Each ping also names some of the
// groups, in turn: those that its receiver is believed to lead, and those that are
// led here and of which it is believed to have a replica. It answers with those of
// which that is not so: a process that stood still, and goes on, believes what was.
//
// It has a lock of its own, which is held over no call of anybody else's.
type nodeWatch struct {
	mu        sync.Mutex
	peers     []*watchedPeer // ordered by node: a replay must not depend on map order
	wakeQueue []pendingWake  // in line to be woken
	queued    map[*Group]bool

	ticks     int64
	lastSeen  []Node       // the nodes, as of the last look
	version   uint64       // how often they were others than before
	changedAt time.Time    // when they were last
	quiet     atomic.Int64 // groups that rest; written under mu
}

// watchedPeer is a node that quiet groups of this one rely on.
type watchedPeer struct {
	node        id.Node
	groups      []dependent
	cursor      int    // where the next audit goes on
	silent      int    // pings since it was last heard
	maxSilent   int    // as many silent ones are too many; 0: to be set
	incarnation uint64 // of its process; 0: not heard yet
	heardAt     int64  // tick
}

// quietGroup is one quiet group. What an audit says of it stands here: with ten
// thousand of them, each further place that it looked at would be out of the
// processor's cache by the next time.
type quietGroup struct {
	g       *Group
	relies  []reliedNode
	suspect bool // it is about to be woken
	quietLeader
}

// reliedNode is a node that a quiet group relies on.
type reliedNode struct {
	node    id.Node
	replica id.Replica // the group's there
	at      int        // place in the groups of the watched peer
}

// dependent is what a quiet group relies on one node for: r.relies[i].
type dependent struct {
	r *quietGroup
	i int
}

// quietLeader says who leads a quiet group.
type quietLeader struct {
	term  uint64
	led   bool   // by another node, the only one that it relies on
	nodes uint64 // the change of the nodes that a leader here had looked at
}

// pendingWake is a group in line to be woken, and the node that may have stopped leading it.
type pendingWake struct {
	g       *Group
	suspect id.Node
}

func newNodeWatch() nodeWatch {
	return nodeWatch{queued: make(map[*Group]bool)}
}

// nodesVersion numbers what is known of the nodes.
func (w *nodeWatch) nodesVersion() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.version
}

// nodesChangedSince reports whether the nodes are others than they were at some time.
func (w *nodeWatch) nodesChangedSince(t time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changedAt.After(t)
}

// add notes that a group, which was awake, falls quiet; false: it must not, since the
// nodes have changed after its leader had looked at them, and whom that wakes was decided.
func (w *nodeWatch) add(g *Group, relies []reliedNode, by quietLeader) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !by.led && by.nodes != w.version {
		return false
	}
	r := &quietGroup{g: g, relies: relies, quietLeader: by}
	for i := range relies {
		p := w.peer(relies[i].node, true)
		relies[i].at = len(p.groups)
		p.groups = append(p.groups, dependent{r, i})
	}
	g.quietGroup = r
	w.quiet.Add(1)
	return true
}

// wake notes that a group is awake, or gone. If it stood in line for that, it does
// no more, and the doubt for which it stood there is returned: later it would
// meet a leader that has been heard again.
func (w *nodeWatch) wake(g *Group) (suspect id.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.queued[g] {
		at := slices.IndexFunc(w.wakeQueue, func(d pendingWake) bool { return d.g == g })
		suspect = w.wakeQueue[at].suspect
		w.wakeQueue = slices.Delete(w.wakeQueue, at, at+1)
		delete(w.queued, g)
	}
	r := g.quietGroup
	if r == nil {
		return suspect
	}
	g.quietGroup = nil
	w.quiet.Add(-1)
	for _, on := range r.relies {
		p := w.peer(on.node, false)
		last := len(p.groups) - 1
		moved := p.groups[last]
		p.groups[on.at] = moved
		moved.r.relies[moved.i].at = on.at
		p.groups[last] = dependent{}
		p.groups = p.groups[:last]
		if last == 0 {
			w.peers = slices.DeleteFunc(w.peers, func(q *watchedPeer) bool { return q == p })
		}
	}
	return suspect
}

// peer finds a watched node; add has it watched if it is not.
func (w *nodeWatch) peer(node id.Node, add bool) *watchedPeer {
	i, ok := slices.BinarySearchFunc(w.peers, node, func(p *watchedPeer, n id.Node) int { return p.node.Compare(n) })
	if ok {
		return w.peers[i]
	}
	if !add {
		return nil
	}
	p := &watchedPeer{node: node}
	w.peers = slices.Insert(w.peers, i, p)
	return p
}

// suspect puts all groups that rely on a node in line to be woken.
func (w *nodeWatch) suspect(node id.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.peer(node, false); p != nil {
		p.silent = 0
		w.wakeAllLocked(p.quiet(), node)
	}
}

// quiet lists the groups that rely on the node.
func (p *watchedPeer) quiet() []*Group {
	groups := make([]*Group, len(p.groups))
	for i, rel := range p.groups {
		groups[i] = rel.r.g
	}
	return groups
}

// wakeAllLocked puts groups in line, those with subscriptions first.
func (w *nodeWatch) wakeAllLocked(groups []*Group, suspect id.Node) {
	for _, first := range []bool{true, false} {
		for _, g := range groups {
			if (g.status.Load().Subscriptions > 0) == first && !w.queued[g] {
				w.queued[g] = true
				if g.quietGroup != nil {
					g.quietGroup.suspect = true
				}
				w.wakeQueue = append(w.wakeQueue, pendingWake{g, suspect})
			}
		}
	}
}

// heard notes the answer of a node. Another process than before knows nothing
// of any rest.
func (w *nodeWatch) heard(node id.Node, incarnation uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.peer(node, false)
	if p == nil {
		return
	}
	p.silent, p.heardAt = 0, w.ticks
	if p.incarnation != 0 && p.incarnation != incarnation {
		w.wakeAllLocked(p.quiet(), node)
	}
	p.incarnation = incarnation
}

// withoutLimit lists the nodes of which is to be decided how long they may be
// silent: those that are new here, and with every nodesInterval-th tick all.
func (w *nodeWatch) withoutLimit() (nodes []id.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.peers {
		if p.maxSilent == 0 || w.ticks%nodesInterval == 0 {
			nodes = append(nodes, p.node)
		}
	}
	return nodes
}

// setLimit sets how many pings a node may leave without an answer.
func (w *nodeWatch) setLimit(node id.Node, limit int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.peer(node, false); p != nil {
		p.maxSilent = limit
	}
}

// next counts a tick: what is to be sent, and whom to wake.
func (w *nodeWatch) next() (pings []pingDue, wakes []pendingWake) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.peers {
		if p.maxSilent > 0 && p.silent >= p.maxSilent {
			p.silent, p.incarnation = 0, 0
			w.wakeAllLocked(p.quiet(), p.node)
		}
		p.silent++
		pings = append(pings, pingDue{to: p.node, asks: w.auditLocked(p)})
	}
	n := min(len(w.wakeQueue), wakesPerTick)
	wakes = slices.Clone(w.wakeQueue[:n])
	w.wakeQueue = slices.Delete(w.wakeQueue, 0, n)
	for _, d := range wakes {
		delete(w.queued, d.g)
	}
	return pings, wakes
}

// auditLocked asks about the next groups that p is believed to lead, or to have a
// replica of.
func (w *nodeWatch) auditLocked(p *watchedPeer) (asks grouppb.NodePing) {
	n := min(len(p.groups), auditPerPing)
	about := make([]grouppb.Led, n)
	for i := range about {
		if p.cursor >= len(p.groups) {
			p.cursor = 0
		}
		rel := p.groups[p.cursor]
		p.cursor++
		g, led := rel.r.g, &about[i]
		led.Structure = g.key.Structure[:] // of a group that rests, which is not written to any more
		led.Birth, led.Recovery, led.Term = g.key.Incarnation.Birth, g.key.Incarnation.Recovery, rel.r.term
		if rel.r.led {
			led.Replica = uint64(g.self)
			asks.Led = append(asks.Led, led)
		} else {
			led.Replica = uint64(rel.r.relies[rel.i].replica)
			asks.Leads = append(asks.Leads, led)
		}
	}
	return asks
}

// nodesChanged counts a tick, and tells now and then whether the nodes are others than
// before, or run other processes: pings show those too, but what a leader goes by, and may
// have gone by before, is gossip's word, which may be late. It looks also while nothing
// rests, so that a group which has looked at the nodes before it fell quiet misses no later
// change.
func (w *nodeWatch) nodesChanged(dir Directory, now time.Time) bool {
	w.mu.Lock()
	w.ticks++
	look := w.ticks%nodesInterval == 1
	w.mu.Unlock()
	if !look {
		return false
	}
	nodes := dir.Nodes()
	slices.SortFunc(nodes, func(a, b Node) int { return a.ID.Compare(b.ID) })
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := w.lastSeen != nil && !slices.Equal(w.lastSeen, nodes)
	w.lastSeen = nodes
	if changed {
		w.version++
		w.changedAt = now
	}
	return changed
}

// wakeLeaders puts all quiet groups that are led here in line.
func (w *nodeWatch) wakeLeaders(ordered []*Group) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var led []*Group
	for _, g := range ordered {
		if r := g.quietGroup; r != nil && !r.led {
			led = append(led, g)
		}
	}
	w.wakeAllLocked(led, id.Node{})
}

// allWoken reports whether no group stands in line to be woken.
func (w *nodeWatch) allWoken() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.wakeQueue) == 0
}

// tick numbers the ticks.
func (w *nodeWatch) tick() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ticks
}

// suspectGroup notes that another node does not see a group as this one does.
func (w *nodeWatch) suspectGroup(g *Group) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if g.quietGroup != nil {
		g.quietGroup.suspect = true
	}
}

// restsAndHeard reports whether a group rests that is led here, and whom of the nodes that
// it relies on has not been heard since a tick: until all have, it may be about to be woken.
func (w *nodeWatch) restsAndHeard(g *Group, since int64) (rests bool, unheard id.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := g.quietGroup
	if r == nil || r.led || r.suspect {
		return false, id.Node{}
	}
	for _, on := range r.relies {
		if w.peer(on.node, false).heardAt <= since {
			return true, on.node
		}
	}
	return true, id.Node{}
}
