package kvstate

import (
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Capture implements base.Machine.
func (m *Machine) Capture() func(*base.Writer) {
	entries, release := m.Entries.borrow()
	events := m.History.Events
	leases, fences, reserved := m.Leases.byID.Clone(), m.Fences.tree.Clone(), slices.Clone(m.reservations)
	header := &kvpb.Header{
		Leases: uint64(leases.Len()), Fences: uint64(fences.Len()), Reservations: uint64(len(reserved)),
		Revision: m.Revision, Entries: uint64(entries.Len()), Events: uint64(len(events)),
		Retention: &kvpb.Retention{Events: m.History.MaxEvents, Bytes: m.History.MaxBytes},
		Gaps:      m.History.Gaps.Encode(),
	}
	return func(w *base.Writer) {
		defer release() // also if the snapshot is abandoned
		w.Write(header)
		var entry, before, after kvpb.Entry
		for key, r := range entries.Ascend(Span{}) {
			entry.Key = append(entry.Key[:0], key...)
			if !w.Write(r.Store(&entry)) {
				return
			}
		}
		var stored kvpb.Event
		for _, e := range events {
			stored = kvpb.Event{
				Type: uint32(e.Kind), Revision: e.Revision, Key: append(stored.Key[:0], e.Key...),
				Before: e.Before.Store(&before), After: e.After.Store(&after),
			}
			if !w.Write(&stored) {
				return
			}
		}
		for l := range leases.Ascend {
			w.Write(&kvpb.Lease{Id: l.ID, Ttl: l.TTL, Expires: l.Expires, Keeper: uint64(l.Keeper), Floor: l.Floor})
		}
		for f := range fences.Ascend {
			w.Write(&kvpb.Fence{Name: []byte(f.name), Token: f.token})
		}
		for _, r := range reserved {
			w.Write(r.stored)
		}
	}
}

// Restore implements base.Machine.
func (m *Machine) Restore(from *base.Reader) (func(), error) {
	var header kvpb.Header
	if err := from.Read(&header); err != nil {
		return nil, fmt.Errorf("read header: %w", err)
	}
	gaps, err := base.DecodeGaps(header.Gaps)
	if err != nil {
		return nil, err
	}
	next := NewMachine()
	next.Revision = header.Revision
	next.History = History{MaxEvents: header.Retention.GetEvents(), MaxBytes: header.Retention.GetBytes(), Gaps: gaps, Spill: next.History.Spill}
	for entry := range base.Records[kvpb.Entry](from, "entry", header.Entries) {
		next.Insert(string(entry.Key), LoadRecord(entry))
	}
	next.restoreHistory(from, header.Events)
	for l := range base.Records[kvpb.Lease](from, "lease", header.Leases) {
		next.Leases.set(Lease{ID: l.Id, TTL: l.Ttl, Expires: l.Expires, Keeper: copycat.SessionID(l.Keeper), Floor: l.Floor})
	}
	for f := range base.Records[kvpb.Fence](from, "fence", header.Fences) {
		next.Fences.raise(string(f.Name), f.Token)
	}
	for r := range base.Records[kvpb.Reservation](from, "reservation", header.Reservations) {
		next.reservations.set(new(*r))
	}
	return func() {
		m.reservations.drop(func(*kvpb.Reservation) bool { return true }) // their waiters try again
		m.watchers.wakeAll()
		next.watchers = m.watchers
		*m = *next
	}, nil
}

// restoreHistory reads the events, after the entries. A snapshot has most records twice: as an event's After, and
// as the next event's Before or the key's entry. They share memory again, as they did when the events were applied.
func (m *Machine) restoreHistory(from *base.Reader, events uint64) {
	lastPut := map[string]cell{}
	for stored := range base.Records[kvpb.Event](from, "event", events) {
		key, live := m.Entries.intern(stored.Key)
		e := Event{Kind: EventType(stored.Type), Revision: stored.Revision, Key: key, Before: LoadRecord(stored.Before), After: LoadRecord(stored.After)}
		if last, ok := lastPut[key]; ok {
			e.Key, e.Before = last.key, share(e.Before, last.record)
		}
		if e.After != Absent {
			e.After = share(e.After, live)
			lastPut[e.Key] = cell{e.Key, e.After}
		}
		m.History.add(e)
	}
}

// share returns r, in the memory of other if the two differ at most in their deadlines.
func share(r, other Record) Record {
	if r.packed() == other.packed() {
		return other.withDeadline(r.expires)
	}
	return r
}
