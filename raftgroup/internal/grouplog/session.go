package grouplog

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

// maxTombstones bounds how many ended sessions the table remembers. A proposer
// reads of its own end from the tombstone; it needs it only until it has
// caught up with the log, so a thousand is generous.
const maxTombstones = 1024

// Session is one proposer as the log knows it.
type Session struct {
	ID          uint64 // index of the entry that opened it
	Last        uint64 // last number that counted
	Node        id.Node
	Incarnation uint64
	Nonce       [16]byte      // of the SessionOpen
	TTL         time.Duration // 0: it expires when gossip has lost its node
}

// tombstone says how far an ended session had come.
type tombstone struct {
	session uint64
	last    uint64
}

// SessionTable is the part of the applied state that makes proposals count
// once (Ongaro's dissertation, section 6.3). It is a pure
// function of the log: every replica has the same table at the same index.
//
// Subscriptions may come and go thousands of times, so that no entry costs a
// walk over all live sessions: byNode finds those of a node, and of those the
// one with a nonce. Both are sorted slices: every replica and cursor has a table, and small maps are mostly empty.
//
// A delivery cursor's table may hold only its differences from a shared one (share.go). Code that can run on a
// cursor's state must use the methods. Only a replica's own table may be read through the fields, OfNode and HasOlder.
type SessionTable struct {
	Live       map[uint64]*Session
	byNode     []nodeSessions
	Tombstones []tombstone // oldest first

	shared *SessionTable // immutable. A nil in Live hides one of its sessions
	grown  int           // live sessions, less those of shared
}

// nodeSessions are the live sessions of one node.
type nodeSessions struct {
	node    id.Node
	byNonce []*Session
	oldest  uint64 // no session here is of an earlier incarnation
}

func (n *nodeSessions) find(nonce [16]byte) (int, bool) {
	return slices.BinarySearchFunc(n.byNonce, nonce, func(s *Session, nonce [16]byte) int { return bytes.Compare(s.Nonce[:], nonce[:]) })
}

func (t *SessionTable) find(node id.Node) (int, bool) {
	return slices.BinarySearchFunc(t.byNode, node, func(n nodeSessions, node id.Node) int { return bytes.Compare(n.node[:], node[:]) })
}

// of returns a node's sessions, or nil. The result is valid until a session opens or ends.
func (t *SessionTable) of(node id.Node) *nodeSessions {
	if i, ok := t.find(node); ok {
		return &t.byNode[i]
	}
	return nil
}

// open registers the session of a SessionOpen at index. It ends the sessions
// of older incarnations of the same node, and returns them. No live session of
// the node has this nonce.
func (t *SessionTable) open(index uint64, node id.Node, incarnation uint64, nonce [16]byte, limit int) (ended []uint64, ok bool) {
	for _, s := range t.endOlder(node, incarnation) {
		ended = append(ended, s.ID)
	}
	if t.size() >= limit {
		return ended, false
	}
	t.add(&Session{ID: index, Node: node, Incarnation: incarnation, Nonce: nonce})
	t.grown++
	return ended, true
}

// endOlder ends the sessions of older incarnations of a node, in the order of
// their IDs.
func (t *SessionTable) endOlder(node id.Node, incarnation uint64) (ended []*Session) {
	if t.shared != nil && t.shared.HasOlder(node, incarnation) {
		for _, s := range t.shared.OfNode(node) {
			if s.Incarnation < incarnation {
				t.own(s.ID)
			}
		}
	}
	of := t.of(node)
	if of == nil || of.oldest >= incarnation {
		return nil
	}
	for _, s := range of.byNonce {
		if s.Incarnation < incarnation {
			ended = append(ended, s)
		}
	}
	of.oldest = incarnation
	slices.SortFunc(ended, func(a, b *Session) int { return cmp.Compare(a.ID, b.ID) })
	for _, s := range ended {
		t.end(s.ID)
	}
	return ended
}

func (t *SessionTable) add(s *Session) {
	if t.Live == nil {
		t.Live = make(map[uint64]*Session)
	}
	n, known := t.find(s.Node)
	if !known {
		t.byNode = slices.Insert(t.byNode, n, nodeSessions{node: s.Node, oldest: s.Incarnation})
	}
	of := &t.byNode[n]
	of.oldest = min(of.oldest, s.Incarnation)
	i, _ := of.find(s.Nonce)
	t.Live[s.ID], of.byNonce = s, slices.Insert(of.byNonce, i, s)
}

// Opened finds the live session that a SessionOpen with this nonce has opened.
func (t *SessionTable) Opened(node id.Node, nonce [16]byte) *Session {
	if of := t.of(node); of != nil {
		if i, ok := of.find(nonce); ok {
			return of.byNonce[i]
		}
	}
	if t.shared != nil {
		if s := t.shared.Opened(node, nonce); s != nil {
			return t.get(s.ID)
		}
	}
	return nil
}

// OfNode returns the live sessions of a node, by their nonces. Only the table may
// change the slice.
func (t *SessionTable) OfNode(node id.Node) []*Session {
	if of := t.of(node); of != nil {
		return of.byNonce
	}
	return nil
}

// HasOlder reports whether sessions of earlier incarnations of a node are live.
func (t *SessionTable) HasOlder(node id.Node, incarnation uint64) bool {
	of := t.of(node)
	return of != nil && of.oldest < incarnation
}

// end closes a session and leaves a tombstone.
func (t *SessionTable) end(id uint64) bool {
	t.own(id)
	s := t.Live[id]
	if s == nil {
		return false
	}
	t.remove(s)
	if t.grown--; t.shared != nil && t.shared.Live[id] != nil {
		t.Live[id] = nil
	}
	t.Tombstones = append(t.Tombstones, tombstone{session: id, last: s.Last})
	if over := len(t.Tombstones) - maxTombstones; over > 0 {
		t.Tombstones = slices.Delete(t.Tombstones, 0, over)
	}
	return true
}

// remove reverses add.
func (t *SessionTable) remove(s *Session) {
	delete(t.Live, s.ID)
	n, _ := t.find(s.Node)
	of := &t.byNode[n]
	i, _ := of.find(s.Nonce)
	if of.byNonce = slices.Delete(of.byNonce, i, i+1); len(of.byNonce) == 0 {
		t.byNode = slices.Delete(t.byNode, n, n+1)
	}
}

// expire ends a session if it has not moved on from last. Proposals do not renew a TTL.
func (t *SessionTable) expire(id, last uint64) bool {
	s := t.get(id)
	return s != nil && (s.Last == last || s.TTL > 0) && t.end(id)
}

// Verdict is what became of a batch.
type Verdict uint8

const (
	VerdictCounts    Verdict = iota + 1 // from outcome.from on
	VerdictDuplicate                    // all of its numbers had counted before
	VerdictGap                          // it starts beyond last+1
	VerdictUnknown                      // no such session
)

// count decides from which number on a batch counts, and moves the session on.
func (t *SessionTable) count(id, first uint64, n uint32) (from uint64, v Verdict) {
	t.own(id)
	s := t.Live[id]
	switch {
	case s == nil:
		return 0, VerdictUnknown
	case first > s.Last+1:
		return 0, VerdictGap
	case first+uint64(n)-1 <= s.Last:
		return 0, VerdictDuplicate
	}
	from = s.Last + 1
	s.Last = first + uint64(n) - 1
	return from, VerdictCounts
}

// Last returns how far a session has come; live tells whether it can go on,
// known whether the table still knows it at all.
func (t *SessionTable) Last(id uint64) (last uint64, live, known bool) {
	if s := t.get(id); s != nil {
		return s.Last, true, true
	}
	for _, b := range slices.Backward(t.tombstones()) {
		if b.session == id {
			return b.last, false, true
		}
	}
	return 0, false, false
}

// Sorted returns the live sessions in the order of their IDs.
func (t *SessionTable) Sorted() []*Session {
	return slices.SortedFunc(t.all, func(a, b *Session) int { return cmp.Compare(a.ID, b.ID) })
}

func (t *SessionTable) encode(into *grouppb.State) {
	for _, s := range t.Sorted() {
		into.Sessions = append(into.Sessions, &grouppb.Session{Id: s.ID, Last: s.Last, Node: s.Node[:], Incarnation: s.Incarnation, Nonce: s.Nonce[:], Ttl: int64(s.TTL)})
	}
	for _, b := range t.tombstones() {
		into.Tombstones = append(into.Tombstones, &grouppb.Tombstone{Session: b.session, Last: b.last})
	}
}

func (t *SessionTable) decode(from *grouppb.State) error {
	*t = SessionTable{}
	for _, s := range from.Sessions {
		node, err := id.NodeFromBytes(s.Node)
		if err != nil {
			return err
		}
		live := &Session{ID: s.Id, Last: s.Last, Node: node, Incarnation: s.Incarnation, TTL: time.Duration(s.Ttl)}
		copy(live.Nonce[:], s.Nonce)
		if t.Live[live.ID] != nil || t.Opened(node, live.Nonce) != nil {
			return fmt.Errorf("%w: session %d is there twice", ErrMalformedEntry, live.ID)
		}
		t.add(live)
	}
	for _, b := range from.Tombstones {
		t.Tombstones = append(t.Tombstones, tombstone{session: b.Session, last: b.Last})
	}
	return nil
}
