package grouplog

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// EntryReader reads committed entries of one group's log.
type EntryReader interface {
	// ReadEntries returns entries lo.. up to but without hi, at least one, at
	// most about maxBytes; wal.ErrCompacted if lo is not there any more.
	ReadEntries(lo, hi, maxBytes uint64) ([]*raftpb.Entry, error)
}

// readAhead is how much of the log a delivery cursor reads at a time.
const readAhead = 1 << 20

// Cursor walks the committed log for one subscription and says what to hand
// out. It carries a state of its own, so it decides what counts by itself and
// its state is exactly that of its own index: the state that a snapshot made
// there must hold.
type Cursor struct {
	State         *State
	Session       uint64  // session of this subscription; 0 while there is none
	lastRequest   uint64  // index of the last request handed out
	ConsumerHolds bool    // the consumer brought a base of its own, of more than no bytes
	ReadAhead     uint64  // bytes; 0: readAhead
	Cipher        *Cipher // nil: the subscription has no keyring
	Lends         bool    // the receiver neither keeps nor changes payloads, so they may be the log's own bytes
	PassedTyped   bool    // it has passed an entry with flagTyped
	Prefetched    []*raftpb.Entry
	payloads      *[][]byte // of payloadSlices, for the payloads handed out last and next; nil: none yet
}

// payloadSlices are what payloads stand in while they are handed out: slices that would
// take a sixth of the payloads' own memory if each batch had a new one.
var payloadSlices = sync.Pool{New: func() any { return new([][]byte) }}

// ReleasePayloads gives back what is not needed while nothing is handed out.
func (c *Cursor) ReleasePayloads() {
	if c.payloads != nil {
		payloadSlices.Put(c.payloads)
		c.payloads = nil
	}
}

// DeliveryKind says what an entry means to a subscription.
type DeliveryKind uint8

// What an entry means to a subscription.
const (
	DeliverNothing  DeliveryKind = iota
	DeliverPayloads              // the payloads, N = first, first+1, …
	DeliverBase                  // load these bytes
	DeliverMake                  // this subscription makes a snapshot here
)

// Delivery is what one entry hands out. Unless the cursor lends them, the payloads belong to the
// receiver; the slice that holds them does until the cursor moves on.
type Delivery struct {
	Kind        DeliveryKind
	First       uint64
	Payloads    [][]byte
	batch       Batch  // which they stood in
	from        uint64 // the first number of it that counted
	Base        []byte
	request     SnapshotRequest
	Invited     uint64         // see Outcome
	OnlyDigests bool           // see Outcome
	Sessions    []SessionEvent // of an entry of any kind
	Epoch       bool           // the epoch of the cursor's state begins here
}

// Proposer is the session that proposed the payloads.
func (d *Delivery) Proposer() uint64 { return d.batch.Session }

// Position names a call for the entry that the state has applied last.
func (s *State) Position(cluster id.Cluster, call uint32) api.Position {
	return api.Position(position.New(position.Parts{Cluster: cluster, Group: s.Group, Index: s.Index, Call: call, Time: s.Clock}))
}

// Commit is the context of a call for the delivery d, which led to the state.
func (s *State) Commit(cluster id.Cluster, d *Delivery, call uint32, session uint64) api.Commit {
	return api.Commit{
		First:    s.Commits + 1 - uint64(len(d.Payloads)),
		Time:     time.Unix(0, s.Clock).UTC(),
		Session:  api.SessionID(session),
		Position: s.Position(cluster, call),
		Epoch:    s.Epoch.Public(),
	}
}

// PayloadFinder finds payloads by the numbers under which their session has proposed them,
// which are asked for in their order.
type PayloadFinder struct {
	in     *Delivery
	number uint64 // the next one to look at
	index  int    // of its payload, unless it is void
}

// Finder finds the payloads of this delivery.
func (d *Delivery) Finder() PayloadFinder { return PayloadFinder{in: d, number: d.from} }

// Find returns the index of a payload, or -1 if it is not here.
func (p *PayloadFinder) Find(session, number uint64) int {
	b := &p.in.batch
	if session != b.Session || number < p.number || number >= b.First+uint64(b.Count) || b.Void(uint32(number-b.First)) {
		return -1
	}
	for ; p.number < number; p.number++ {
		if !b.Void(uint32(p.number - b.First)) {
			p.index++
		}
	}
	return p.index
}

// IsBehind reports whether the delivery is of a session's changes that all follow one of its numbers.
func (d *Delivery) IsBehind(session, number uint64) bool {
	return session == d.batch.Session && number < d.from
}

// Next advances over one entry at or below limit. ok is false at the limit.
func (c *Cursor) Next(r EntryReader, limit uint64) (d Delivery, ok bool, err error) {
	if c.State.Index >= limit {
		return Delivery{}, false, nil
	}
	if len(c.Prefetched) == 0 {
		c.Prefetched, err = r.ReadEntries(c.State.Index+1, limit+1, cmp.Or(c.ReadAhead, readAhead))
		if err != nil {
			return Delivery{}, false, err
		}
		if len(c.Prefetched) == 0 {
			return Delivery{}, false, fmt.Errorf("group %s: the log has no entry %d below %d", c.State.Group, c.State.Index+1, limit)
		}
	}
	d, err = c.Apply(c.Prefetched[0])
	if err != nil {
		c.Prefetched = nil // the same place again, and afresh: it may be readable by then
		return Delivery{}, false, err
	}
	c.Prefetched[0] = nil
	c.Prefetched = c.Prefetched[1:]
	return d, true, nil
}

// Apply advances over an entry, which is the next one.
func (c *Cursor) Apply(e *raftpb.Entry) (Delivery, error) {
	if c.Cipher != nil || c.State.Encryption != nil {
		return c.applyEncrypted(e)
	}
	return c.apply(e, nil)
}

// apply is Apply with the plaintext of an encrypted batch or base, or else nil.
func (c *Cursor) apply(e *raftpb.Entry, plain []byte) (Delivery, error) {
	hadBase := c.State.BaseSet
	o, err := c.State.Apply(e)
	if err != nil {
		return Delivery{}, err
	}
	c.PassedTyped = c.PassedTyped || isMarkedTyped(e)
	if plain != nil {
		o.Batch.Body, o.Base = plain, plain
	}
	d := c.interpret(o, c.Lends && plain == nil) // plain is reused
	switch {
	case !c.State.BaseSet || c.State.Deleted:
	case !hadBase:
		d.Sessions, d.Epoch = c.State.InitialSessionEvents(), c.State.Epoch != nil
	case o.Kind != KindBatch:
		d.Sessions, d.Epoch = o.sessionEvents(), o.Kind == KindEpoch && o.OK
	}
	return d, nil
}

// interpret says what an entry means to this subscription.
func (c *Cursor) interpret(o Outcome, lend bool) Delivery {
	switch o.Kind {
	case KindBatch:
		if o.Verdict == VerdictCounts {
			if c.payloads == nil {
				c.payloads = payloadSlices.Get().(*[][]byte)
			}
			if lend {
				*c.payloads = lendPayloads((*c.payloads)[:0], &o.Batch, o.From)
			} else {
				*c.payloads = CopyPayloads((*c.payloads)[:0], &o.Batch, o.From)
			}
			return Delivery{Kind: DeliverPayloads, First: o.FirstN, Payloads: *c.payloads, batch: o.Batch, from: o.From}
		}
	case KindBase:
		// Whoever brought the base has it already. An empty one holds nothing, and
		// is loaded only by who has something that must go.
		if o.OK && (len(o.Base) > 0 || c.ConsumerHolds) && (o.Session != c.Session || c.Session == 0) {
			return Delivery{Kind: DeliverBase, Base: o.Base}
		}
	case KindSnapshotRequest:
		// A make that failed goes back over its own request, and must not meet
		// it again: with a provider that always fails that would have no end.
		// The leader asks anew.
		if o.OK && o.Session == c.Session && o.Index > c.lastRequest {
			c.lastRequest = o.Index
			return Delivery{Kind: DeliverMake, request: *c.State.Request}
		}
		return Delivery{Invited: o.Invited, OnlyDigests: o.OnlyDigests}
	}
	return Delivery{}
}

// Reset moves the cursor to another place: s is taken over. What was asked of
// this subscription before is not asked again.
func (c *Cursor) Reset(s *State) { c.State, c.Prefetched = s, nil }
