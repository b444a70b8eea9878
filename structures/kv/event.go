package kv

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// EventType says how a key changed.
type EventType uint8

// The types of events.
const (
	EventPut    EventType = iota + 1
	EventDelete           // a call removed the key
	EventExpire           // the key's TTL or session ended
)

// String returns "put", "delete" or "expire".
func (t EventType) String() string {
	switch t {
	case EventPut:
		return "put"
	case EventDelete:
		return "delete"
	case EventExpire:
		return "expire"
	}
	return fmt.Sprintf("EventType(%d)", uint8(t))
}

// Event is one change of a key.
type Event[T any] struct {
	Type     EventType
	Key      string
	Revision uint64
	Old      *Entry[T] // nil if the key did not exist
	New      *Entry[T] // nil unless Type is EventPut
}

// LazyEvent is an [Event] whose values are not decoded yet. It shares them with the map and with all other watchers.
// It stays valid after the loop has moved on, and is safe for concurrent use.
type LazyEvent[T any] struct {
	Type     EventType
	Key      string
	Revision uint64

	m             *Map[T]
	before, after kvstate.Record
}

func (m *Map[T]) event(e kvstate.Event) LazyEvent[T] {
	return LazyEvent[T]{Type: EventType(e.Kind), Key: e.Key, Revision: e.Revision, m: m, before: e.Before, after: e.After}
}

// Old returns the entry before the change, or nil if the key did not exist. Each call decodes the value again, and the
// caller owns the result. The only error is structures.ErrDecode.
func (e LazyEvent[T]) Old() (*Entry[T], error) { return e.entry(e.before) }

// New is Old for the entry after the change. It is nil unless Type is EventPut.
func (e LazyEvent[T]) New() (*Entry[T], error) { return e.entry(e.after) }

func (e LazyEvent[T]) entry(r kvstate.Record) (entry *Entry[T], err error) {
	if r != kvstate.Absent {
		entry = new(Entry[T])
		*entry, err = e.m.entry(e.Key, r)
	}
	return entry, err
}

func (e LazyEvent[T]) decode() (Event[T], error) {
	before, oldErr := e.Old()
	after, newErr := e.New()
	return Event[T]{Type: e.Type, Key: e.Key, Revision: e.Revision, Old: before, New: after}, errors.Join(oldErr, newErr)
}
