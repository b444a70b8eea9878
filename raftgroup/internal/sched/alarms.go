package sched

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// Alarms holds one wake-up time for each key. It costs nothing until the earliest one is due. Its order
// depends only on the calls made, so that a simulation replays. The zero value is empty.
type Alarms[T comparable] struct {
	mu       sync.Mutex
	set      map[T]alarm
	count    uint64
	earliest time.Time // no alarm is before it
}

type alarm struct {
	at    time.Time
	order uint64
}

// Set replaces the alarm of a key. The zero time removes it.
func (a *Alarms[T]) Set(key T, at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at.IsZero() {
		delete(a.set, key)
		return
	}
	a.count++
	lazymap.Put(&a.set, key, alarm{at, a.count})
	a.earliest = Earlier(a.earliest, at)
}

// Take removes and returns the keys whose alarms are due, or all keys.
func (a *Alarms[T]) Take(now time.Time, all bool) (due []T) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !all && now.Before(a.earliest) {
		return nil
	}
	a.earliest = time.Time{}
	for key, alarm := range a.set {
		if all || !now.Before(alarm.at) {
			due = append(due, key)
		} else {
			a.earliest = Earlier(a.earliest, alarm.at)
		}
	}
	slices.SortFunc(due, func(x, y T) int { return cmp.Compare(a.set[x].order, a.set[y].order) })
	for _, key := range due {
		delete(a.set, key)
	}
	return due
}

// Earlier returns the earlier of two times, where the zero time means never.
func Earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
