// Package kvstate is the state machine of an ordered map with revisions, TTLs and a history of events.
// A kv.Map has one, and so does each shard of a sharded.Store.
package kvstate

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// MaxTTL keeps deadlines within the range of Unix nanoseconds.
const MaxTTL = 100 * 365 * 24 * time.Hour

// Machine is the replicated state. It never decodes values.
type Machine struct {
	Revision uint64
	Entries  Table
	History  History
	Leases   Leases
	Fences   Fences
	// Observe, if set, is called with each event. Restore clears it.
	Observe func(Event)

	reservations reservations
	watchers     *idleWatchers // outlives Restore

	// Derived from entries.
	deadlines index[int64]
	sessions  index[copycat.SessionID]
	digest    base.Digest
	bytes     int64

	calls   []call // since the last command
	decoder decoder
}

// Outcome is the result of a command.
type Outcome struct {
	Applied  bool
	Revision uint64
	Previous Record   // replaced by the last put or delete
	Deleted  int      // by range deletions
	Refusal  *Refusal // unless Applied
	Ticket   uint64   // of a command that has reserved, or that a reservation has refused
	LeaseID  uint64   // granted
	Urgency  Urgency  // of a command that a reservation has refused
}

// NewMachine returns an empty map.
func NewMachine() *Machine {
	return &Machine{
		Entries:   newTable(),
		History:   History{MaxEvents: defaultHistoryEvents, MaxBytes: defaultHistoryBytes, Spill: &Spill{}},
		Leases:    newLeases(),
		Fences:    newFences(),
		watchers:  &idleWatchers{},
		deadlines: newIndex[int64](),
		sessions:  newIndex[copycat.SessionID](),
	}
}

// Apply implements base.Machine.
func (m *Machine) Apply(c copycat.Commit, command []byte) Outcome {
	return m.apply(c, command, structures.MaxValueBytes)
}

// ApplyLarge implements base.LargeApplier.
func (m *Machine) ApplyLarge(c copycat.Commit, command []byte) Outcome {
	return m.apply(c, command, base.MaxLargeValueBytes)
}

func (m *Machine) apply(c copycat.Commit, command []byte, maxValueBytes int) Outcome {
	defer m.decoder.release()
	cmd, err := m.decoder.decode(command)
	if err != nil {
		return m.refuse(Refusal{Why: Malformed})
	}
	return m.execute(c, cmd, maxValueBytes)
}

// Execute is Apply for a decoded command.
func (m *Machine) Execute(c copycat.Commit, cmd *kvpb.Command) Outcome {
	return m.execute(c, cmd, structures.MaxValueBytes)
}

func (m *Machine) execute(c copycat.Commit, cmd *kvpb.Command, maxValueBytes int) Outcome {
	m.calls = nil
	switch {
	case cmd.TrimThrough != 0:
		m.History.TrimThrough(cmd.TrimThrough)
		return Outcome{Applied: true, Revision: m.Revision}
	case cmd.Reserve != nil:
		return m.reserve(c, cmd)
	case cmd.Lease != nil:
		return m.executeLease(c, cmd)
	}
	if refusal, ok := m.permits(cmd.Writes, maxValueBytes); !ok {
		return m.refuse(refusal)
	}
	written := func(s Span) bool {
		return slices.ContainsFunc(cmd.Writes, func(w *kvpb.Write) bool { return touches(w, s) })
	}
	if r := m.reservations.blocking(cmd.Ticket, written); r != nil {
		return m.block(c, cmd, r)
	}
	if refusal, ok := m.satisfies(cmd); !ok {
		return m.refuse(refusal)
	}
	out := m.write(c, cmd)
	if cmd.Ticket != 0 {
		m.endReservations(c, func(r *kvpb.Reservation) bool { return r.Ticket == cmd.Ticket })
	}
	return out
}

// write applies a command whose conditions hold.
func (m *Machine) write(c copycat.Commit, cmd *kvpb.Command) Outcome {
	out, revision := Outcome{Applied: true}, m.Revision+1
	for _, w := range cmd.Writes {
		for _, f := range w.Fences {
			m.Fences.raise(string(f.Name), f.Token)
		}
		switch key, old := m.Entries.intern(w.Key); w.Type {
		case kvpb.Write_PUT:
			m.put(&c, revision, key, old, w)
			out.Previous = old
		case kvpb.Write_DELETE:
			out.Previous = m.remove(revision, key, EventDelete)
		case kvpb.Write_DELETE_RANGE:
			out.Deleted += m.removeSpan(revision, Span{key, string(w.End)})
		case kvpb.Write_RENEW:
			m.renew(key, c.Time.UnixNano()+w.Ttl)
		case kvpb.Write_DELETE_FENCE:
			m.Fences.delete(key)
		case kvpb.Write_CHECK:
		}
	}
	if cmd.Release {
		m.OnSession(c, copycat.SessionClosed)
	}
	if r := cmd.Retention; r != nil {
		m.History.MaxEvents, m.History.MaxBytes = r.Events, r.Bytes
	}
	m.endRevision()
	out.Revision = m.Revision
	return out
}

// removeSpan deletes the keys in a span, and returns their number.
func (m *Machine) removeSpan(revision uint64, span Span) (deleted int) {
	entries, release := m.Entries.borrow()
	defer release()
	for key := range entries.Ascend(span) {
		m.remove(revision, key, EventDelete)
		deleted++
	}
	return deleted
}

// put replaces a key's record old, which may be Absent.
func (m *Machine) put(c *copycat.Commit, revision uint64, key string, old Record, w *kvpb.Write) {
	var before unpacked
	if old != Absent {
		before.unpack(old)
		m.untrack(key, &before)
	}
	after := unpacked{Meta: metaAfter(&before, revision, c, w)}
	after.pack(w.Value)
	m.Entries.Set(key, after.record)
	m.track(key, &after)
	m.Publish(Event{Kind: EventPut, Revision: revision, Key: key, Before: old, After: after.record, bytes: eventBytes(key, before.value, after.value)})
}

// metaAfter returns the Meta of the record with which a put replaces last.
func metaAfter(last *unpacked, revision uint64, c *copycat.Commit, w *kvpb.Write) Meta {
	next := Meta{Revision: revision, Created: revision, Version: 1, Lease: w.Lease}
	if w.Ttl > 0 {
		next.Expires = c.Time.UnixNano() + w.Ttl
	}
	if w.Session {
		next.Session = c.Session
	}
	if last.record != Absent {
		next.Created, next.Version = last.Created, last.Version+1
		if w.KeepTtl {
			next.Expires, next.Session, next.Lease = last.Expires, last.Session, last.Lease
		}
	}
	return next
}

// renew replaces a key's deadline and keeps its revision.
func (m *Machine) renew(key string, expires int64) {
	if old := m.Entries.Get(key); old != Absent {
		m.Insert(key, old.withDeadline(expires))
	}
}

func (m *Machine) remove(revision uint64, key string, why EventType) (old Record) {
	if old = m.Extract(key); old != Absent {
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

// Insert stores a new record as it is, without an event.
func (m *Machine) Insert(key string, r Record) {
	var u unpacked
	if old := m.Entries.Set(key, r); old != Absent {
		u.unpack(old)
		m.untrack(key, &u)
	}
	u.unpack(r)
	m.track(key, &u)
}

// Extract removes a key without an event and returns its record, if any.
func (m *Machine) Extract(key string) Record {
	old := m.Entries.Delete(key)
	if old != Absent {
		var u unpacked
		u.unpack(old)
		m.untrack(key, &u)
	}
	return old
}

// track adds an entry to the derived state.
func (m *Machine) track(key string, u *unpacked) {
	m.digest += u.digest(key)
	m.bytes += entrySize(key, u.value)
	m.deadlines.add(u.Expires, key)
	m.sessions.add(u.Session, key)
	m.Leases.keys.add(u.Lease, key)
}

func (m *Machine) untrack(key string, u *unpacked) {
	m.digest -= u.digest(key)
	m.bytes -= entrySize(key, u.value)
	m.deadlines.remove(u.Expires, key)
	m.sessions.remove(u.Session, key)
	m.Leases.keys.remove(u.Lease, key)
}

// Digest implements base.Machine.
func (m *Machine) Digest() base.Digest {
	h := &m.History
	d := m.digest + h.Gaps.Digest() + m.Leases.digest + m.Fences.digest
	for _, r := range m.reservations {
		d += r.digest
	}
	return d + base.Hash("", nil, m.Revision, uint64(len(h.Events)), h.Bytes, h.MaxEvents, h.MaxBytes)
}

// Gauges reports to the node's metrics.
func (m *Machine) Gauges(report func(base.Gauge, int)) {
	report(base.GaugeKeys, m.Entries.Len())
}
