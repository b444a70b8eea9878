// Package feed keeps a state machine's most recent events in one ring buffer, which any number of cursors
// read. The publisher never waits for a reader, and a reader is told of every event that it misses.
package feed

import (
	"context"
	"errors"
	"sync"

	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// The causes of a GapError.
var (
	ErrLagged       = errors.New("events are no longer retained")
	ErrSnapshotJump = errors.New("the state was restored without its events")
)

// GapError is converted to copycat.GapError.
type GapError struct {
	Resume api.Position
	Err    error
}

// Error returns the cause.
func (e *GapError) Error() string { return e.Err.Error() }

// record is an event, or marks a jump to its position.
type record[E any] struct {
	at    api.Position
	jump  bool
	event E
}

// Ring holds the events. It implements api.Progress and api.CallObserver, and is safe for concurrent use.
//
// Each event has a position of its own. The last event of a call has the call's, so the ring holds the latest
// event back until another one follows or the call returns.
type Ring[E any] struct {
	capacity uint64

	mu       sync.Mutex
	records  []record[E]  // number n is at n % capacity
	count    uint64       // records so far
	newest   api.Position // of the last record
	evicted  api.Position // of the last record that was overwritten
	replayed api.Position // events up to here are repeats, after an older snapshot was restored
	own      api.Position // any of the subscription's history; zero until one is known
	calling  bool         // the state machine is running
	held     record[E]    // has the position of its call
	ordinal  uint32       // of the held event in its call; 0: none is held
	ended    error
	changed  chan struct{} // closed at the next record or the end; nil: nobody waits
}

// New returns a ring that grows to capacity records, and at least one.
func New[E any](capacity int) *Ring[E] { return &Ring[E]{capacity: uint64(max(capacity, 1))} }

// Publish adds an event.
func (r *Ring[E]) Publish(at api.Position, event E) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.replayed.IsZero() && at.Compare(r.replayed) <= 0 {
		return
	}
	ordinal := uint32(1)
	if r.ordinal > 0 && at == r.held.at {
		ordinal += r.ordinal
	}
	r.releaseLocked(ordinal == 1)
	r.held, r.ordinal = record[E]{at: at, event: event}, ordinal
	if !r.calling {
		r.releaseLocked(true)
	}
}

// releaseLocked adds the held event, if there is one. last says that its call publishes no other.
func (r *Ring[E]) releaseLocked(last bool) {
	if r.ordinal == 0 {
		return
	}
	if !last {
		r.held.at = raftgroup.EventPosition(r.held.at, r.ordinal)
	}
	r.addLocked(r.held)
	r.held, r.ordinal = record[E]{}, 0
}

// Calling implements api.CallObserver.
func (r *Ring[E]) Calling(reached api.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calling = true; r.own.IsZero() && !reached.IsZero() {
		r.own = reached
		r.wakeLocked()
	}
}

// Returned implements api.CallObserver.
func (r *Ring[E]) Returned() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calling = false
	r.releaseLocked(true)
}

// Skipped implements api.Progress.
func (r *Ring[E]) Skipped(through api.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if through.Compare(r.newest) <= 0 {
		r.replayed = r.newest
		return
	}
	r.addLocked(record[E]{at: through, jump: true})
}

// Ended implements api.Progress.
func (r *Ring[E]) Ended(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = cause
	r.releaseLocked(false)
	r.wakeLocked()
}

func (r *Ring[E]) addLocked(rec record[E]) {
	if r.count < r.capacity {
		r.records = append(r.records, rec)
	} else {
		slot := &r.records[r.count%r.capacity]
		r.evicted, *slot = slot.at, rec
	}
	r.count++
	r.newest, r.own = rec.at, rec.at
	r.wakeLocked()
}

func (r *Ring[E]) wakeLocked() {
	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}

// Cursor reads a ring. The ring does not refer to it, so it needs no closing.
type Cursor[E any] struct {
	ring *Ring[E]

	// Guarded by the ring's mu.
	after api.Position // records up to here are not wanted
	next  uint64
}

// After returns a cursor for the events after a position.
func (r *Ring[E]) After(p api.Position) *Cursor[E] { return &Cursor[E]{ring: r, after: p} }

// Next returns the next event or *GapError. Only if there is none does it wait, or look at ctx.
func (c *Cursor[E]) Next(ctx context.Context) (api.Position, E, error) {
	for {
		rec, wait, err := c.poll()
		if wait == nil {
			return rec.at, rec.event, err
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return rec.at, rec.event, ctx.Err()
		}
	}
}

// poll returns a record, a channel to wait on, or an error.
func (c *Cursor[E]) poll() (none record[E], wait <-chan struct{}, err error) {
	r := c.ring
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.next == 0 && !r.own.IsZero() && !c.after.IsZero() {
		if err := raftgroup.CheckHistory(c.after, r.own); err != nil {
			return none, nil, err
		}
	}
	if oldest := r.count - uint64(len(r.records)); c.next < oldest {
		if c.next = oldest; r.evicted.Compare(c.after) > 0 {
			c.after = r.evicted
			return none, nil, &GapError{Resume: r.evicted, Err: ErrLagged}
		}
	}
	for c.next < r.count {
		rec := &r.records[c.next%r.capacity]
		c.next++
		switch {
		case rec.at.Compare(c.after) <= 0:
		case rec.jump:
			return none, nil, &GapError{Resume: rec.at, Err: ErrSnapshotJump}
		default:
			return *rec, nil, nil
		}
	}
	if r.ended != nil {
		return none, nil, r.ended
	}
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return none, r.changed, nil
}
