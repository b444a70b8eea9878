package gossip

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// ConflictKind says how this node's identity or cluster conflicts with another process's.
type ConflictKind uint8

// The kinds of Conflict.
const (
	// Withdrawn: this process runs on a copy of a data directory whose original answered. It
	// takes part in nothing any more. The error is ErrDuplicateNode, as for the next two.
	Withdrawn ConflictKind = iota + 1
	// Displaced: the members hold another process for this node. This one takes over when that is gone.
	Displaced
	// DuplicateSeen: another process with this node's ID was in contact recently.
	DuplicateSeen
	// ForeignPeer: one of Config.Peers belongs to another cluster. The error is ErrWrongCluster.
	ForeignPeer
	// ForeignContact: a node of another cluster was in contact repeatedly. Once is not
	// reported: that happens whenever an address is reused.
	ForeignContact
	// OtherKey: the process at the address of a given or lost peer has another key, or only one side has a key.
	OtherKey
	// SameAddress: the member that a given peer leads to advertises this node's own address, as two pods of
	// overlapping networks do. Each of the two refuses the other.
	SameAddress
)

// Conflict is a current conflict with the process at a gossip address.
type Conflict struct {
	Kind    ConflictKind
	Address string
	Err     error
}

// maxConflicts bounds the conflicts of one kind: unauthenticated peers cause some.
const maxConflicts = 32

type conflictKey struct {
	kind    ConflictKind
	address string
}

type sighting struct {
	err      error
	last     time.Time
	repeated bool
}

// conflicts remembers current conflicts. Its lock is held over nothing else.
type conflicts struct {
	timing timing

	mu   sync.Mutex
	seen map[conflictKey]sighting
}

// expired reports whether a conflict has outlived its evidence.
func (c *conflicts) expired(key conflictKey, s sighting) bool {
	switch age := time.Since(s.last); key.kind {
	case Withdrawn, Displaced:
		return false
	case ForeignPeer: // the next contact clears it, unless its name leads elsewhere by then
		return age > 20*c.timing.rejoin
	default: // the other side tries again every rejoin
		return age > 3*c.timing.rejoin+2*c.timing.contact
	}
}

// note records a conflict, and reports whether it is new.
func (c *conflicts) note(kind ConflictKind, address string, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.seen, c.expired)
	key := conflictKey{kind, address}
	_, known := c.seen[key]
	if !known && c.countLocked(kind) >= maxConflicts {
		return false
	}
	c.seen[key] = sighting{err: err, last: time.Now(), repeated: known}
	return !known
}

func (c *conflicts) countLocked(kind ConflictKind) (n int) {
	for key := range c.seen {
		if key.kind == kind {
			n++
		}
	}
	return n
}

func (c *conflicts) has(kind ConflictKind) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.countLocked(kind) > 0
}

// resolve forgets the conflict of a kind with one address, or with all if that is empty.
func (c *conflicts) resolve(kind ConflictKind, address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.seen, func(key conflictKey, _ sighting) bool {
		return key.kind == kind && (address == "" || key.address == address)
	})
}

// Conflicts returns the current conflicts by kind and address, at most 32 of each kind. It does not block.
func (g *Gossip) Conflicts() []Conflict {
	c := &g.conflicts
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []Conflict
	for key, s := range c.seen {
		if !c.expired(key, s) && (key.kind != ForeignContact || s.repeated) {
			all = append(all, Conflict{key.kind, g.routes.show(key.address), g.routes.showError(s.err)})
		}
	}
	slices.SortFunc(all, func(a, b Conflict) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Address, b.Address)) })
	return all
}
