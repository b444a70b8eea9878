package kv

import (
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvpb"
)

func (m *machine) Capture() func(*base.Writer) error {
	entries, events := m.entries.clone(), m.history.events
	header := &kvpb.Header{
		Revision: m.revision, Entries: uint64(entries.len()), Events: uint64(len(events)),
		Retention: &kvpb.Retention{Events: m.history.maxEvents, Bytes: m.history.maxBytes},
	}
	return func(w *base.Writer) error {
		if err := w.Write(header); err != nil {
			return err
		}
		var entry, before, after kvpb.Entry
		for key, r := range entries.ascend(Span{}) {
			entry.Key = append(entry.Key[:0], key...)
			if err := w.Write(r.store(&entry)); err != nil {
				return err
			}
		}
		var stored kvpb.Event
		for _, e := range events {
			stored = kvpb.Event{
				Type: uint32(e.kind), Revision: e.revision, Key: append(stored.Key[:0], e.key...),
				Before: e.before.store(&before), After: e.after.store(&after),
			}
			if err := w.Write(&stored); err != nil {
				return err
			}
		}
		return nil
	}
}

func (m *machine) Restore(from *base.Reader) (func(), error) {
	var header kvpb.Header
	if err := from.Read(&header); err != nil {
		return nil, fmt.Errorf("read header: %w", err)
	}
	next := newMachine()
	next.revision = header.Revision
	next.history = history{maxEvents: header.Retention.GetEvents(), maxBytes: header.Retention.GetBytes()}
	var entry kvpb.Entry
	for range header.Entries {
		if err := from.Read(&entry); err != nil {
			return nil, fmt.Errorf("read entry: %w", err)
		}
		key, r := string(entry.Key), loadRecord(&entry)
		next.entries.set(key, r)
		next.track(key, r)
	}
	var e kvpb.Event
	for range header.Events {
		if err := from.Read(&e); err != nil {
			return nil, fmt.Errorf("read event: %w", err)
		}
		next.history.add(event{
			kind: EventType(e.Type), revision: e.Revision, key: string(e.Key),
			before: loadRecord(e.Before), after: loadRecord(e.After),
		})
	}
	return func() { *m = *next }, nil
}

// store fills e, except its key, and returns it. It returns nil for a nil record.
func (r *record) store(e *kvpb.Entry) *kvpb.Entry {
	if r == nil {
		return nil
	}
	*e = kvpb.Entry{
		Key: e.Key, Value: r.value, Revision: r.revision, CreateRevision: r.created, Version: r.version,
		Expires: r.expires, Session: uint64(r.session),
	}
	return e
}

func loadRecord(e *kvpb.Entry) *record {
	if e == nil {
		return nil
	}
	return &record{
		value: e.Value, revision: e.Revision, created: e.CreateRevision, version: e.Version,
		expires: e.Expires, session: copycat.SessionID(e.Session),
	}
}
