package wal

import (
	"fmt"
	"sync"
)

// index is what the log keeps in memory: the groups, the places of their entries, and whether the log can be used.
type index struct {
	*env

	mu        sync.RWMutex
	groups    map[uint64]*group
	suspects  map[uint64]*group   // those of groups that are set aside: few, if any, and asked for often
	allocated map[uint64]struct{} // given out, nothing durable yet
	next      uint64              // the next group number
	ceiling   uint64              // numbers below it are durably reserved
	refused   map[uint64]refusal  // groups whose updates wait for a refused one
	segments  map[uint64]*segment
	order     []*segment // by number; the last one is the active one, if there is any
	trash     []coldRange
	lost      map[uint64][]span // by group: see Faults
	removals  uint64            // of groups
	known     knownGroups
	cache     cache
	failure   error // wraps ErrFailed; never cleared
	closed    bool
}

func (x *index) nextNumber() (uint64, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.usableLocked(); err != nil {
		return 0, err
	}
	if x.next >= x.ceiling {
		return 0, fmt.Errorf("%w: %d", ErrNoNumbers, x.next)
	}
	n := x.next
	x.next++
	x.allocated[n] = struct{}{}
	return n, nil
}

func (x *index) usableLocked() error {
	if x.closed {
		return ErrClosed
	}
	return x.failure
}

// failed returns ErrFailed with its cause, or nil.
func (x *index) failed() error {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.failure
}

// groupLocked finds a group that may be used.
func (x *index) groupLocked(number uint64) (*group, error) {
	g := x.groups[number]
	if g == nil {
		if _, ok := x.allocated[number]; ok {
			return newGroup(number), nil
		}
		return nil, groupError(ErrUnknownGroup, number, "not found")
	}
	if g.suspect != nil {
		return nil, groupError(ErrSuspect, number, "%s", g.suspect.Why)
	}
	return g, nil
}

// fail stops all writing for good.
func (x *index) fail(op string, err error) error {
	x.mu.Lock()
	first := x.failure == nil
	if first {
		x.failure = fmt.Errorf("%w: %s: %w", ErrFailed, op, err)
	}
	failure := x.failure
	x.mu.Unlock()
	if first {
		x.logger.Error("wal: log has failed", "dir", x.dir, "op", op, "error", err)
	}
	return failure
}

// coldSize returns how many entries and bytes the manifests name.
func (x *index) coldSize() (entries, bytes uint64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, g := range x.groups {
		for i := range g.chunks {
			entries += g.chunks[i].last - g.chunks[i].first + 1
			bytes += g.chunks[i].bytes
		}
	}
	return entries, bytes
}
