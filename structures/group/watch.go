package group

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/claims"
)

// EventType says what happened to a member.
type EventType string

// The event types.
const (
	Joined  EventType = "joined"
	Updated EventType = "updated"
	Left    EventType = "left" // by Leave, or with its session
)

// Event is one change of the group.
type Event[T any] struct {
	Type   EventType
	Member Member[T]
}

// Watch yields Joined for each present member, and then each change. A watcher that lags gets the net
// difference instead, so its events always add up to the member list. Every error but structures.ErrDecode
// ends the sequence.
func (g *Group[T]) Watch(ctx context.Context) iter.Seq2[Event[T], error] {
	return func(yield func(Event[T], error) bool) {
		v := view{known: make(map[uint64]claims.Claim), report: func(t EventType, c claims.Claim) bool {
			member, err := g.decode(c)
			return yield(Event[T]{t, member}, g.list.Wrap("watch", err))
		}}
		if err := g.list.Watch(ctx, structures.MaxLeases, v.replace, v.apply); err != nil {
			yield(Event[T]{}, g.list.Wrap("watch", err))
		}
	}
}

// view is the member list as reported to one watcher. Its methods return false when the watcher stops.
type view struct {
	known  map[uint64]claims.Claim // by token
	report func(EventType, claims.Claim) bool
}

func (v view) apply(e claims.Event) bool {
	c := e.Claim
	if e.Removed {
		delete(v.known, c.Token)
		return v.report(Left, c)
	}
	old, known := v.known[c.Token]
	v.known[c.Token] = c
	if !known {
		return v.report(Joined, c)
	}
	return bytes.Equal(old.Value, c.Value) || v.report(Updated, c)
}

// replace reports departures first, so that a name is free before it is used again.
func (v view) replace(members []claims.Claim) bool {
	left := maps.Clone(v.known)
	for _, c := range members {
		delete(left, c.Token)
	}
	for _, token := range slices.Sorted(maps.Keys(left)) {
		if !v.apply(claims.Event{Claim: left[token], Removed: true}) {
			return false
		}
	}
	for _, c := range members {
		if !v.apply(claims.Event{Claim: c}) {
			return false
		}
	}
	return true
}
