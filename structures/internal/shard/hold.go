package shard

import (
	"bytes"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
)

// A stalled move holds up the puts that would have refreshed its keys. So when a segment arrives late, the destination
// holds the keys that have expired or are about to, until those puts have had time to land. Every other request for a
// held key gets MOVING, so none sees it after its deadline. Without a refresh it expires when the hold ends.
//
// A shard binds no key to a session. The Session field of a held key keeps its own deadline, and Expires is the end of
// the hold. A put replaces both.

// hold holds an arriving entry if it would expire before a log time.
func hold(e *kvpb.Entry, until int64) {
	if e.Expires != 0 && e.Expires < until {
		e.Session, e.Expires = uint64(e.Expires), until
	}
}

// unhold reverses hold for an entry that moves on, since the next shard may be below version 3.
func unhold(e *kvpb.Entry) *kvpb.Entry {
	if isHeld(e) {
		e.Session, e.Expires = 0, int64(e.Session)
	}
	return e
}

func isHeld(e *kvpb.Entry) bool { return e.Session != 0 }

// awaitsHold reports whether a write depends on a held key that it does not refresh.
func (m *Machine) awaitsHold(w *pb.Write) bool {
	if !m.data.HasSessionKeys() {
		return false
	}
	held := func(key []byte) bool {
		return m.data.Entries.Get(string(key)).Meta().Session != 0
	}
	awaits := func(key []byte) bool {
		return held(key) && !slices.ContainsFunc(w.Writes, func(put *kvpb.Write) bool { return put.Ttl > 0 && bytes.Equal(put.Key, key) })
	}
	return slices.ContainsFunc(w.Writes, func(change *kvpb.Write) bool { return change.Ttl == 0 && held(change.Key) }) ||
		slices.ContainsFunc(w.Revisions, func(k *kvpb.KeyCondition) bool { return k.Revision == 0 && held(k.Key) || awaits(k.Key) }) ||
		slices.ContainsFunc(w.Existing, awaits)
}

// Expiring reports whether a key, frozen or not, expires within a time from the last command.
func (m *Machine) Expiring(within time.Duration) bool {
	limit, next := m.latest.Add(within), m.data.NextDeadline()
	return !next.IsZero() && next.Before(limit) ||
		slices.ContainsFunc(m.outbox.entries, func(e *kvpb.Entry) bool { return e.Expires != 0 && time.Unix(0, e.Expires).Before(limit) })
}
