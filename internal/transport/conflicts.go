package transport

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// ConflictKind says why a handshake showed that identities conflict.
type ConflictKind uint8

// The kinds of Conflict.
const (
	// DuplicateSelf: the peer refuses this process, because another one with this NodeID answers.
	DuplicateSelf ConflictKind = iota + 1
	// DuplicateRefused: the peer refuses another process with this NodeID, because this one answers.
	DuplicateRefused
	// DuplicatePeer: two processes run with the peer's NodeID, and this node refuses one.
	DuplicatePeer
	// OtherCluster: the two sides of a connection belong to different clusters.
	OtherCluster
	// OtherNode: the dialer found another node than it wanted.
	OtherNode
)

// Conflict is a recent handshake, in either direction, that failed on identity.
type Conflict struct {
	Kind ConflictKind
	// Node is the node that was dialed, or what the dialer called itself.
	Node id.Node
	Err  error
	// First and Last are the times of the first and the latest such handshake.
	First, Last time.Time
}

const (
	// conflictMemory is how long a conflict outlives its last handshake: several dial backoffs.
	conflictMemory = 15 * time.Second
	// maxConflicts bounds the conflicts of one kind: unauthenticated peers cause some.
	maxConflicts = 32
)

type conflictKey struct {
	kind ConflictKind
	node id.Node
	// inbound is set if the peer has misdialed this node. That says nothing about how long this node has misdialed the peer.
	inbound bool
}

// conflicts remembers recent conflicts. The zero value is ready for use.
type conflicts struct {
	mu     sync.Mutex
	recent map[conflictKey]Conflict
}

// side is this node's part in a handshake.
type side bool

const asDialer, asListener side = false, true

// noteHandshake records the conflict that a failed handshake shows, if any.
func (c *conflicts) noteHandshake(node id.Node, err error, as side) {
	switch {
	case errors.Is(err, ErrWrongCluster):
		c.note(OtherCluster, node, err)
	case errors.Is(err, ErrWrongNode):
		c.record(conflictKey{kind: OtherNode, node: node, inbound: as == asListener}, err)
	}
}

func (c *conflicts) note(kind ConflictKind, node id.Node, err error) {
	c.record(conflictKey{kind: kind, node: node}, err)
}

func (c *conflicts) record(key conflictKey, err error) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expireLocked(now)
	conflict, known := c.recent[key]
	if !known {
		if c.countLocked(key.kind) >= maxConflicts {
			return
		}
		conflict = Conflict{Kind: key.kind, Node: key.node, First: now}
	}
	conflict.Err, conflict.Last = err, now
	if c.recent == nil {
		c.recent = make(map[conflictKey]Conflict)
	}
	c.recent[key] = conflict
}

// admittedBy notes that a node has accepted this process.
func (c *conflicts) admittedBy(node id.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.recent, conflictKey{kind: DuplicateSelf, node: node})
	delete(c.recent, conflictKey{kind: OtherCluster, node: node})
}

func (c *conflicts) countLocked(kind ConflictKind) (n int) {
	for key := range c.recent {
		if key.kind == kind {
			n++
		}
	}
	return n
}

func (c *conflicts) expireLocked(now time.Time) {
	maps.DeleteFunc(c.recent, func(_ conflictKey, old Conflict) bool { return now.Sub(old.Last) > conflictMemory })
}

// Conflicts returns the conflicts of the last 15 s, by kind and node, at most 32 of each kind.
// It does not block.
func (t *Transport) Conflicts() []Conflict {
	c := &t.conflicts
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expireLocked(time.Now())
	return slices.SortedFunc(maps.Values(c.recent), func(a, b Conflict) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), a.Node.Compare(b.Node), a.First.Compare(b.First))
	})
}
