package liveness

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// wakesPerTick staggers the waking of many groups at once: each may have to
	// elect a leader.
	wakesPerTick = 256
	// nodesInterval is how often, in ticks, the watch looks whether the nodes
	// have changed.
	nodesInterval = 10
)

// Watch stands in for the heartbeats of quiet groups: while any group rests
// on this node, the nodes that those groups rely on (of a follower the
// leader's, of a leader all members') are pinged with every tick. One that is
// silent for an election time-out, which follows the round trip to it ,
// that answers as another process, or whose connection breaks wakes all groups
// that rely on it, some hundred with each tick. Pings also carry the audit (audit.go).
//
// Traffic between data centers is paid for, so a distant node gets only two pings in that time-out, unless a
// quiesced voter here has lately served reads under its leadership. Pings to and from a client are as sparse.
//
// It has a lock of its own, which is held over no call of anybody else's.
type Watch[T comparable] struct {
	subscribed func(T) bool

	mu        sync.Mutex
	groups    map[T]*quietGroup[T]
	peers     []*watchedPeer[T] // ordered by node: a replay must not depend on map order
	wakeQueue []PendingWake[T]  // in line to be woken
	queued    map[T]bool
	reviews   []T // leaders in line to review their placement

	ticks     int64
	lastSeen  []api.Node   // the nodes, as of the last look
	version   uint64       // how often they were others than before
	changedAt time.Time    // when a change last mattered to placement
	quiet     atomic.Int64 // groups that rest; written under mu

	uptimes  uptimes          // as of the last look
	degraded []id.Node        // as of the last look
	down     map[DownNode]int // how many leaders have quiesced without each
	returned []id.Node        // those of them that have been heard since the last look
}

// Watcher has the methods of a Watch. A field of this type keeps importers from compiling the Watch again, as Go
// does with every generic type that a package can reach.
type Watcher[T comparable] interface {
	NodesChanged(dir api.Directory, removed func(id.Node) bool, degraded []id.Node, now time.Time) (c Change, changed bool)
	Spread(c Change, self id.Node, ordered []T)
	NextReviews() []T
	IsEmpty() bool
	NodesVersion() uint64
	NodesChangedSince(t time.Time) bool
	Uptime(node id.Node, now time.Time) time.Duration
	Add(g T, relies []ReliedNode, down []DownNode, by Quiesced) bool
	Wake(g T) (suspect id.Node)
	Suspect(node id.Node)
	Heard(node id.Node, incarnation uint64)
	Contacted(node id.Node)
	NoteUse(leader id.Node)
	WithoutLimit() (nodes []id.Node)
	SetLimit(node id.Node, limit int, costly bool)
	Next() (pings []Ping, wakes []PendingWake[T])
	WakeLeaders(ordered []T)
	AllWoken() bool
	Tick() int64
	SuspectGroup(g T)
	RestsAndHeard(g T, since int64) (rests bool, unheard id.Node)
	Compare(node id.Node, got, expected uint64)
}

// watchedPeer is a node that quiet groups of this one rely on.
type watchedPeer[T comparable] struct {
	node        id.Node
	groups      []dependent[T]
	voters      int    // of those relations, the ones whose follower is a voter
	silent      int    // ticks since it was last heard
	maxSilent   int    // as many silent ones are too many; 0: to be set
	incarnation uint64 // of its process; 0: not heard yet
	heardAt     int64  // tick
	nextPing    int64  // tick, while pings are sparse
	inUseUntil  int64  // tick: see NoteUse
	costly      bool   // see SetLimit
	audit
}

// hasSparsePings reports whether the node is pinged less often than with every tick. An audit needs every ping.
func (p *watchedPeer[T]) hasSparsePings(tick int64) bool {
	idle := tick >= p.inUseUntil
	digestsAgree := p.compared && p.mismatch == 0
	return p.costly && idle && digestsAgree
}

// isLost reports whether the node has been silent for too long. The pause between sparse pings does not count for
// voters, or a short stall of the link would cause elections.
func (p *watchedPeer[T]) isLost(sparse bool) bool {
	limit := p.maxSilent
	if sparse && p.voters > 0 {
		limit += sparsePeriod(p.maxSilent) - 1
	}
	return p.maxSilent > 0 && p.silent >= limit
}

// quietGroup is one quiet group. What an audit says of it stands here: with ten
// thousand of them, each further place that it looked at would be out of the
// processor's cache by the next time.
type quietGroup[T comparable] struct {
	g       T
	relies  []ReliedNode
	down    []DownNode
	suspect bool // it is about to be woken
	Quiesced
}

// ReliedNode is a node that a quiet group relies on.
type ReliedNode struct {
	Node    id.Node
	Replica id.Replica // the group's there
	Voter   bool       // the follower, which is either end, is a voter
	at      int        // place in the groups of the watched peer
}

// dependent is what a quiet group relies on one node for: r.relies[i].
type dependent[T comparable] struct {
	r *quietGroup[T]
	i int
}

// Quiesced names a quiet replica, and says who leads its group.
type Quiesced struct {
	Key   *id.Group
	Self  id.Replica
	Term  uint64
	Led   bool   // by another node, the only one that it relies on
	Nodes uint64 // the change of the nodes that a leader here had looked at
	// Sessions are the nodes that have a session but no member, for a leader.
	Sessions []id.Node
}

// DownNode is the node of a member that a leader quiesces without.
type DownNode struct {
	Node    id.Node
	Removed bool // by an operator, as the leader saw it
}

// PendingWake is a group in line to be woken, and the node that may have stopped leading it.
type PendingWake[T comparable] struct {
	Group   T
	Suspect id.Node
}

// NewWatch returns an empty watch. Groups for which subscribed is true are woken first.
func NewWatch[T comparable](subscribed func(T) bool) *Watch[T] {
	return &Watch[T]{subscribed: subscribed, queued: make(map[T]bool), groups: make(map[T]*quietGroup[T]), down: make(map[DownNode]int)}
}

// IsEmpty reports, without taking the lock, whether no group is quiesced.
func (w *Watch[T]) IsEmpty() bool { return w.quiet.Load() == 0 }

// NodesVersion numbers what is known of the nodes.
func (w *Watch[T]) NodesVersion() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.version
}

// NodesChangedSince reports whether the nodes are others than they were at some time.
func (w *Watch[T]) NodesChangedSince(t time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changedAt.After(t)
}

// Add notes that a group, which was awake, falls quiet; false: it must not, since the
// nodes have changed after its leader had looked at them, and whom that wakes was decided.
func (w *Watch[T]) Add(g T, relies []ReliedNode, down []DownNode, by Quiesced) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !by.Led && by.Nodes != w.version {
		return false
	}
	r := &quietGroup[T]{g: g, relies: relies, down: down, Quiesced: by}
	for i := range relies {
		p := w.peer(relies[i].Node, true)
		relies[i].at = len(p.groups)
		p.groups, p.listed = append(p.groups, dependent[T]{r, i}), 0
		if relies[i].Voter {
			p.voters++
		}
	}
	for _, d := range down {
		w.down[d]++
	}
	w.groups[g] = r
	w.quiet.Add(1)
	return true
}

// Wake notes that a group is awake, or gone. If it stood in line for that, it does
// no more, and the doubt for which it stood there is returned: later it would
// meet a leader that has been heard again.
func (w *Watch[T]) Wake(g T) (suspect id.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.queued[g] {
		at := slices.IndexFunc(w.wakeQueue, func(d PendingWake[T]) bool { return d.Group == g })
		suspect = w.wakeQueue[at].Suspect
		w.wakeQueue = slices.Delete(w.wakeQueue, at, at+1)
		delete(w.queued, g)
	}
	r := w.groups[g]
	if r == nil {
		return suspect
	}
	delete(w.groups, g)
	w.quiet.Add(-1)
	for _, d := range r.down {
		w.down[d]--
		if w.down[d] == 0 {
			delete(w.down, d)
		}
	}
	for _, on := range r.relies {
		p := w.peer(on.Node, false)
		if on.Voter {
			p.voters--
		}
		last := len(p.groups) - 1
		moved := p.groups[last]
		p.groups[on.at] = moved
		moved.r.relies[moved.i].at = on.at
		p.groups[last] = dependent[T]{}
		p.groups = p.groups[:last]
		if last == 0 {
			w.peers = slices.DeleteFunc(w.peers, func(q *watchedPeer[T]) bool { return q == p })
		}
	}
	return suspect
}

// peer finds a watched node; add has it watched if it is not.
func (w *Watch[T]) peer(node id.Node, add bool) *watchedPeer[T] {
	i, ok := slices.BinarySearchFunc(w.peers, node, func(p *watchedPeer[T], n id.Node) int { return p.node.Compare(n) })
	if ok {
		return w.peers[i]
	}
	if !add {
		return nil
	}
	p := &watchedPeer[T]{node: node}
	w.peers = slices.Insert(w.peers, i, p)
	return p
}

// Suspect puts all groups that rely on a node in line to be woken.
func (w *Watch[T]) Suspect(node id.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.peer(node, false); p != nil {
		p.silent = 0
		w.wakeAllLocked(p.quiet(), node)
	}
}

// quiet lists the groups that rely on the node.
func (p *watchedPeer[T]) quiet() []T {
	groups := make([]T, len(p.groups))
	for i, rel := range p.groups {
		groups[i] = rel.r.g
	}
	return groups
}

// wakeAllLocked puts groups in line, those with subscriptions first.
func (w *Watch[T]) wakeAllLocked(groups []T, suspect id.Node) {
	for _, first := range []bool{true, false} {
		for _, g := range groups {
			if w.subscribed(g) == first && !w.queued[g] {
				w.queued[g] = true
				if w.groups[g] != nil {
					w.groups[g].suspect = true
				}
				w.wakeQueue = append(w.wakeQueue, PendingWake[T]{g, suspect})
			}
		}
	}
}

// Heard notes the answer of a node. Another process than before knows nothing
// of any rest.
func (w *Watch[T]) Heard(node id.Node, incarnation uint64) {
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

// Contacted notes that a node has connected or pinged. If it was down, its leaders wake before gossip reports it.
func (w *Watch[T]) Contacted(node id.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.down[DownNode{node, false}]+w.down[DownNode{node, true}] > 0 && !slices.Contains(w.returned, node) {
		w.returned = append(w.returned, node)
	}
}

// NoteUse records that a caller relies on a quiesced group, so that its leader's loss must be noticed as soon as ever.
func (w *Watch[T]) NoteUse(leader id.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.peer(leader, false); p != nil {
		p.inUseUntil = w.ticks + followTicks
	}
}

// WithoutLimit lists the nodes of which is to be decided how long they may be
// silent: those that are new here, and with every nodesInterval-th tick all.
func (w *Watch[T]) WithoutLimit() (nodes []id.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.peers {
		if p.maxSilent == 0 || w.ticks%nodesInterval == 0 {
			nodes = append(nodes, p.node)
		}
	}
	return nodes
}

// SetLimit sets for how many ticks a node may be silent, and whether its pings are so costly that they should be sparse.
func (w *Watch[T]) SetLimit(node id.Node, limit int, costly bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.peer(node, false); p != nil {
		p.maxSilent, p.costly = limit, costly
	}
}

// Next counts a tick: what is to be sent, and whom to wake.
func (w *Watch[T]) Next() (pings []Ping, wakes []PendingWake[T]) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.peers {
		sparse := p.hasSparsePings(w.ticks)
		if p.isLost(sparse) {
			p.silent, p.incarnation = 0, 0
			w.wakeAllLocked(p.quiet(), p.node)
		}
		p.silent++
		if sparse && w.ticks < p.nextPing {
			continue
		}
		p.nextPing = w.ticks + int64(sparsePeriod(p.maxSilent))
		pings = append(pings, Ping{To: p.node, Asks: w.auditLocked(p), Voter: p.voters > 0, Sparse: sparse})
	}
	n := min(len(w.wakeQueue), wakesPerTick)
	wakes = slices.Clone(w.wakeQueue[:n])
	w.wakeQueue = slices.Delete(w.wakeQueue, 0, n)
	for _, d := range wakes {
		delete(w.queued, d.Group)
	}
	return pings, wakes
}

// WakeLeaders puts all quiet groups that are led here in line.
func (w *Watch[T]) WakeLeaders(ordered []T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var led []T
	for _, g := range ordered {
		if r := w.groups[g]; r != nil && !r.Led {
			led = append(led, g)
		}
	}
	w.wakeAllLocked(led, id.Node{})
}

// AllWoken reports whether no group stands in line to be woken.
func (w *Watch[T]) AllWoken() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.wakeQueue)+len(w.reviews) == 0
}

// Tick numbers the ticks.
func (w *Watch[T]) Tick() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ticks
}

// SuspectGroup notes that another node does not see a group as this one does.
func (w *Watch[T]) SuspectGroup(g T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.groups[g] != nil {
		w.groups[g].suspect = true
	}
}

// RestsAndHeard reports whether a group rests that is led here, and whom of the nodes that
// it relies on has not been heard since a tick: until all have, it may be about to be woken.
// Those nodes are pinged with the next tick.
func (w *Watch[T]) RestsAndHeard(g T, since int64) (rests bool, unheard id.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.groups[g]
	if r == nil || r.Led || r.suspect {
		return false, id.Node{}
	}
	for _, on := range r.relies {
		if p := w.peer(on.Node, false); p.heardAt <= since {
			p.nextPing, unheard = 0, cmp.Or(unheard, on.Node)
		}
	}
	return true, unheard
}

// Ping is a ping that is to be sent.
type Ping struct {
	To     id.Node
	Asks   grouppb.NodePing
	Voter  bool // a voter relies on that node, or is relied on there
	Sparse bool // the next tick sends none
}
