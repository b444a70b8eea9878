// Package feed keeps a state machine's most recent events in one ring buffer, which any number of cursors
// read. The publisher never waits for a reader, and a reader is told of every event that it misses.
package feed

import (
	"context"
	"errors"
	"sync"

	"github.com/copycat-replication/copycat/raftgroup"
)

// The causes of a GapError.
var (
	ErrLagged       = errors.New("events are no longer retained")
	ErrSnapshotJump = errors.New("the state was restored without its events")
)

// GapError is converted to copycat.GapError.
type GapError struct {
	Resume raftgroup.Position
	Err    error
}

// Error returns the cause.
func (e *GapError) Error() string { return e.Err.Error() }

// record is an event, or marks a jump to its position.
type record[E any] struct {
	at    raftgroup.Position
	jump  bool
	event E
}

// Ring holds the events. It implements raftgroup.Progress, and is safe for concurrent use.
type Ring[E any] struct {
	capacity uint64

	mu       sync.Mutex
	records  []record[E]        // number n is at n % capacity
	count    uint64             // records so far
	newest   raftgroup.Position // of the last record
	evicted  raftgroup.Position // of the last record that was overwritten
	replayed raftgroup.Position // events up to here are repeats, after an older snapshot was restored
	ended    error
	changed  chan struct{} // closed at the next record or the end; nil: nobody waits
}

// New returns a ring that grows to capacity records, and at least one.
func New[E any](capacity int) *Ring[E] { return &Ring[E]{capacity: uint64(max(capacity, 1))} }

// Publish adds an event.
func (r *Ring[E]) Publish(at raftgroup.Position, event E) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.replayed.IsZero() || at.Compare(r.replayed) > 0 {
		r.addLocked(record[E]{at: at, event: event})
	}
}

// Skipped implements raftgroup.Progress.
func (r *Ring[E]) Skipped(through raftgroup.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if through.Compare(r.newest) <= 0 {
		r.replayed = r.newest
		return
	}
	r.addLocked(record[E]{at: through, jump: true})
}

// Ended implements raftgroup.Progress.
func (r *Ring[E]) Ended(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = cause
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
	r.newest = rec.at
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
	after raftgroup.Position // records up to here are not wanted
	next  uint64
}

// After returns a cursor for the events after a position.
func (r *Ring[E]) After(p raftgroup.Position) *Cursor[E] { return &Cursor[E]{ring: r, after: p} }

// Next returns the next event or *GapError. Only if there is none does it wait, or look at ctx.
func (c *Cursor[E]) Next(ctx context.Context) (raftgroup.Position, E, error) {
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
	if c.next == 0 && r.count > 0 && !c.after.IsZero() {
		if err := raftgroup.CheckHistory(c.after, r.newest); err != nil {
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
