package kv

import (
	"slices"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvpb"
)

var format = base.Format{Kind: base.KV, Version: 1}

// machine is the replicated state. It never decodes values.
type machine struct {
	revision uint64
	entries  table
	history  history

	// Derived from entries.
	deadlines index[int64]
	sessions  index[copycat.SessionID]
	digest    base.Digest
}

// outcome is the result of a command.
type outcome struct {
	applied  bool
	revision uint64
	previous *record // replaced by the last put or delete
	deleted  int     // by range deletions
}

func newMachine() *machine {
	return &machine{
		entries:   newTable(),
		history:   history{maxEvents: defaultHistoryEvents, maxBytes: defaultHistoryBytes},
		deadlines: newIndex[int64](),
		sessions:  newIndex[copycat.SessionID](),
	}
}

func (m *machine) Apply(c copycat.Commit, command []byte) outcome {
	var cmd kvpb.Command
	if cmd.Unmarshal(command) != nil || slices.ContainsFunc(cmd.Writes, malformed) || !m.satisfies(&cmd) {
		return outcome{revision: m.revision}
	}
	out, revision := outcome{applied: true}, m.revision+1
	for _, w := range cmd.Writes {
		switch key := string(w.Key); w.Type {
		case kvpb.Write_PUT:
			out.previous = m.put(key, newRecord(revision, c, w))
		case kvpb.Write_DELETE:
			out.previous = m.remove(revision, key, EventDelete)
		case kvpb.Write_DELETE_RANGE:
			for doomed := range m.entries.clone().ascend(Span{key, string(w.End)}) {
				m.remove(revision, doomed, EventDelete)
				out.deleted++
			}
		}
	}
	if cmd.Release {
		m.OnSession(c, copycat.SessionClosed)
	}
	if r := cmd.Retention; r != nil {
		m.history.maxEvents, m.history.maxBytes = r.Events, r.Bytes
	}
	m.history.trim()
	out.revision = m.revision
	return out
}

// malformed reports a write that no Map proposes. Any subscriber can append bytes to the log.
func malformed(w *kvpb.Write) bool {
	if w.Type != kvpb.Write_PUT {
		return w.Type != kvpb.Write_DELETE && w.Type != kvpb.Write_DELETE_RANGE
	}
	return len(w.Key) == 0 || len(w.Key) > structures.MaxKeyBytes || len(w.Value) > structures.MaxValueBytes ||
		w.Ttl < 0 || w.Ttl > int64(maxTTL)
}

// satisfies checks a command's conditions against the live entries alone, so the verdict depends on neither
// history nor tombstones. In a span, an insertion or update leaves a newer revision, and a deletion without
// one lowers the count.
func (m *machine) satisfies(cmd *kvpb.Command) bool {
	for _, k := range cmd.Keys {
		if m.entries.get(string(k.Key)).revisionOrZero() != k.Revision {
			return false
		}
	}
	if cmd.BaseRevision == m.revision {
		return true
	}
	for _, s := range cmd.Spans {
		count, newest := m.entries.summarize(Span{string(s.Start), string(s.End)})
		if count != s.Count || newest > cmd.BaseRevision {
			return false
		}
	}
	return true
}

func newRecord(revision uint64, c copycat.Commit, w *kvpb.Write) *record {
	r := &record{value: w.Value, revision: revision, created: revision, version: 1}
	if w.Ttl > 0 {
		r.expires = c.Time.UnixNano() + w.Ttl
	}
	if w.Session {
		r.session = c.Session
	}
	return r
}

func (m *machine) put(key string, r *record) (old *record) {
	if old = m.entries.set(key, r); old != nil {
		r.created, r.version = old.created, old.version+1
		m.untrack(key, old)
	}
	m.track(key, r)
	m.publish(event{kind: EventPut, revision: r.revision, key: key, before: old, after: r})
	return old
}

func (m *machine) remove(revision uint64, key string, why EventType) (old *record) {
	if old = m.entries.delete(key); old != nil {
		m.untrack(key, old)
		m.publish(event{kind: why, revision: revision, key: key, before: old})
	}
	return old
}

func (m *machine) publish(e event) {
	m.revision = e.revision
	m.history.add(e)
}

// track adds an entry to the derived state.
func (m *machine) track(key string, r *record) {
	m.digest += r.digest(key)
	m.deadlines.add(r.expires, key)
	m.sessions.add(r.session, key)
}

func (m *machine) untrack(key string, r *record) {
	m.digest -= r.digest(key)
	m.deadlines.remove(r.expires, key)
	m.sessions.remove(r.session, key)
}

func (m *machine) Digest() base.Digest {
	h := &m.history
	return m.digest + base.Hash("", nil, m.revision, uint64(len(h.events)), h.bytes, h.maxEvents, h.maxBytes)
}
