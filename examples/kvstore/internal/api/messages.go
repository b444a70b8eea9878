// Package api serves a sharded.Store over HTTP. server.go has the routes, and keys.go the main handlers.
package api

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/structures/sharded"
)

// Entry is a key with its value. The value is never decoded, so numbers keep every digit.
type Entry struct {
	Key      string          `json:"key"`
	Value    json.RawMessage `json:"value,omitempty"`
	Revision uint64          `json:"revision"`
	Expires  time.Time       `json:"expires,omitzero"`
}

func entryOf(e sharded.Entry[[]byte]) Entry { return Entry{e.Key, e.Value, e.Revision, e.Expires} }

// Found is an entry with the replica that served it.
type Found struct {
	Entry
	Shard  int    `json:"shard"`
	Server string `json:"server"`
	Role   string `json:"role"`
}

// Written is the result of a put, delete or batch.
type Written struct {
	Key      string `json:"key,omitempty"`
	Revision uint64 `json:"revision"`
	Shard    int    `json:"shard"`
	Existed  bool   `json:"existed"`
}

// Page is part of a listing. Cursor is empty on the last page.
type Page struct {
	Entries []Entry `json:"entries"`
	Cursor  string  `json:"cursor,omitempty"`
}

// Event is a put, delete or expire.
type Event struct {
	Type string `json:"type"`
	Entry
}

// String returns the event's type, key and value, if it has one.
func (e Event) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s %q %s", e.Type, e.Key, []byte(e.Value)))
}

// Status describes the store. A server appears by its -name, or else by its node ID.
type Status struct {
	Servers []string `json:"servers"` // those that are up
	Settled int      `json:"settled_shards"`
	Target  int      `json:"target_shards"` // more than Settled while keys move
	Shards  []Shard  `json:"shards"`
}

// Shard describes one raft group.
type Shard struct {
	Shard   int      `json:"shard"`
	Keys    int      `json:"keys"`
	Leader  string   `json:"leader"`
	Term    uint64   `json:"term"`
	Voters  []string `json:"voters"`
	Owners  []string `json:"owners"`
	Serving []string `json:"serving"`
	Error   string   `json:"error,omitempty"`
}

// Message is the body of a response or an event.
type Message interface {
	Found | Written | Page | Event | Status | *Error | struct{}
}
