// Package kvstate is the state machine of an ordered map with revisions, TTLs and a history of events.
// A kv.Map has one, and so does each shard of a sharded.Store.
package kvstate

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvpb"
)

// MaxTTL keeps deadlines within the range of Unix nanoseconds.
const MaxTTL = 100 * 365 * 24 * time.Hour

// Machine is the replicated state. It never decodes values.
type Machine struct {
	Revision uint64
	Entries  Table
	History  History
	// Observe, if set, is called with each event. Restore clears it.
	Observe func(Event)

	// Derived from entries.
	deadlines index[int64]
	sessions  index[copycat.SessionID]
	digest    base.Digest

	calls []call // since the last command
}

// Outcome is the result of a command.
type Outcome struct {
	Applied  bool
	Revision uint64
	Previous *Record // replaced by the last put or delete
	Deleted  int     // by range deletions
}

// NewMachine returns an empty map.
func NewMachine() *Machine {
	return &Machine{
		Entries:   newTable(),
		History:   History{MaxEvents: defaultHistoryEvents, MaxBytes: defaultHistoryBytes},
		deadlines: newIndex[int64](),
		sessions:  newIndex[copycat.SessionID](),
	}
}

// Apply implements base.Machine.
func (m *Machine) Apply(c copycat.Commit, command []byte) Outcome {
	var cmd kvpb.Command
	if cmd.Unmarshal(command) != nil {
		return Outcome{Revision: m.Revision}
	}
	return m.Execute(c, &cmd)
}

// Execute applies a decoded command.
func (m *Machine) Execute(c copycat.Commit, cmd *kvpb.Command) Outcome {
	m.calls = nil
	if slices.ContainsFunc(cmd.Writes, malformed) || !m.satisfies(cmd) {
		return Outcome{Revision: m.Revision}
	}
	out, revision := Outcome{Applied: true}, m.Revision+1
	for _, w := range cmd.Writes {
		switch key := string(w.Key); w.Type {
		case kvpb.Write_PUT:
			out.Previous = m.put(key, newRecord(revision, c, w))
		case kvpb.Write_DELETE:
			out.Previous = m.remove(revision, key, EventDelete)
		case kvpb.Write_DELETE_RANGE:
			for doomed := range m.Entries.Clone().Ascend(Span{key, string(w.End)}) {
				m.remove(revision, doomed, EventDelete)
				out.Deleted++
			}
		}
	}
	if cmd.Release {
		m.OnSession(c, copycat.SessionClosed)
	}
	if r := cmd.Retention; r != nil {
		m.History.MaxEvents, m.History.MaxBytes = r.Events, r.Bytes
	}
	m.History.Trim()
	out.Revision = m.Revision
	return out
}

// malformed reports a write that no Map proposes. Any subscriber can append bytes to the log.
func malformed(w *kvpb.Write) bool {
	if w.Type != kvpb.Write_PUT {
		return w.Type != kvpb.Write_DELETE && w.Type != kvpb.Write_DELETE_RANGE
	}
	return len(w.Key) == 0 || len(w.Key) > structures.MaxKeyBytes || len(w.Value) > structures.MaxValueBytes ||
		w.Ttl < 0 || w.Ttl > int64(MaxTTL)
}

// satisfies checks a command's conditions against the live entries alone, so the verdict depends on neither
// History nor tombstones. In a span, an insertion or update leaves a newer revision, and a deletion without
// one lowers the count.
func (m *Machine) satisfies(cmd *kvpb.Command) bool {
	for _, k := range cmd.Keys {
		if m.Entries.Get(string(k.Key)).RevisionOrZero() != k.Revision {
			return false
		}
	}
	if cmd.BaseRevision == m.Revision {
		return true
	}
	for _, s := range cmd.Spans {
		count, newest := m.Entries.Summarize(Span{string(s.Start), string(s.End)})
		if count != s.Count || newest > cmd.BaseRevision {
			return false
		}
	}
	return true
}

func newRecord(revision uint64, c copycat.Commit, w *kvpb.Write) *Record {
	r := &Record{Value: w.Value, Revision: revision, Created: revision, Version: 1}
	if w.Ttl > 0 {
		r.Expires = c.Time.UnixNano() + w.Ttl
	}
	if w.Session {
		r.Session = c.Session
	}
	return r
}

func (m *Machine) put(key string, r *Record) (old *Record) {
	if old = m.Entries.Set(key, r); old != nil {
		r.Created, r.Version = old.Created, old.Version+1
		m.untrack(key, old)
	}
	m.track(key, r)
	m.Publish(Event{Kind: EventPut, Revision: r.Revision, Key: key, Before: old, After: r})
	return old
}

func (m *Machine) remove(revision uint64, key string, why EventType) (old *Record) {
	if old = m.Extract(key); old != nil {
		m.Publish(Event{Kind: why, Revision: revision, Key: key, Before: old})
	}
	return old
}

// Publish adds an event to the history and makes its revision the map's.
func (m *Machine) Publish(e Event) {
	m.Revision = e.Revision
	m.History.add(e)
	if m.Observe != nil {
		m.Observe(e)
	}
}

// Insert stores a record as it is, without an event.
func (m *Machine) Insert(key string, r *Record) {
	if old := m.Entries.Set(key, r); old != nil {
		m.untrack(key, old)
	}
	m.track(key, r)
}

// Extract removes a key without an event and returns its record, if any.
func (m *Machine) Extract(key string) *Record {
	old := m.Entries.Delete(key)
	if old != nil {
		m.untrack(key, old)
	}
	return old
}

// track adds an entry to the derived state.
func (m *Machine) track(key string, r *Record) {
	m.digest += r.digest(key)
	m.deadlines.add(r.Expires, key)
	m.sessions.add(r.Session, key)
}

func (m *Machine) untrack(key string, r *Record) {
	m.digest -= r.digest(key)
	m.deadlines.remove(r.Expires, key)
	m.sessions.remove(r.Session, key)
}

// Digest implements base.Machine.
func (m *Machine) Digest() base.Digest {
	h := &m.History
	return m.digest + h.Gaps.Digest() + base.Hash("", nil, m.Revision, uint64(len(h.Events)), h.Bytes, h.MaxEvents, h.MaxBytes)
}
