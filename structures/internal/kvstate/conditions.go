package kvstate

import (
	"slices"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
)

// Reason says why a command was not applied.
type Reason uint8

// The reasons, and what a Refusal's Name and Number hold for each.
const (
	Malformed Reason = iota
	Conflict         // the key and its revision, 0 if it is absent
	Fenced           // the fence and its token
	NoLease          // Number is the lease's ID
	NoKey            // Name is the key
	Reserved         // Number is the ticket of the reservation to wait for
)

// Refusal explains a command that has changed nothing.
type Refusal struct {
	Why    Reason
	Name   string
	Number uint64
}

func (m *Machine) refuse(r Refusal) Outcome { return Outcome{Revision: m.Revision, Refusal: &r} }

// malformed reports a write that no Map proposes. Any subscriber can append bytes to the log.
func malformed(w *kvpb.Write, maxValueBytes int) bool {
	if slices.ContainsFunc(w.Fences, func(f *kvpb.Fence) bool { return len(f.Name) > structures.MaxKeyBytes }) {
		return true
	}
	switch w.Type {
	case kvpb.Write_DELETE, kvpb.Write_DELETE_RANGE, kvpb.Write_CHECK, kvpb.Write_DELETE_FENCE:
		return false
	case kvpb.Write_PUT, kvpb.Write_RENEW:
		return len(w.Key) == 0 || len(w.Key) > structures.MaxKeyBytes || len(w.Value) > maxValueBytes ||
			w.Ttl < 0 || w.Ttl > int64(MaxTTL)
	}
	return true
}

// permits checks the fences, leases and keys that writes depend on.
func (m *Machine) permits(writes []*kvpb.Write, maxValueBytes int) (Refusal, bool) {
	for _, w := range writes {
		if malformed(w, maxValueBytes) {
			return Refusal{Why: Malformed}, false
		}
		for _, f := range w.Fences {
			if highest := m.Fences.Token(string(f.Name)); f.Token < highest {
				return Refusal{Fenced, string(f.Name), highest}, false
			}
		}
		if w.Lease != 0 {
			if _, ok := m.Leases.Get(w.Lease); !ok {
				return Refusal{Why: NoLease, Number: w.Lease}, false
			}
		}
		if w.Type == kvpb.Write_RENEW && m.Entries.Get(string(w.Key)) == Absent {
			return Refusal{Why: NoKey, Name: string(w.Key)}, false
		}
	}
	return Refusal{}, true
}

// satisfies checks a command's conditions against the live entries alone, so the verdict depends on neither
// History nor tombstones. In a span, an insertion or update leaves a newer revision, and a deletion without
// one lowers the count.
func (m *Machine) satisfies(cmd *kvpb.Command) (Refusal, bool) {
	for _, k := range cmd.Keys {
		if revision := m.Entries.Get(string(k.Key)).Revision(); revision != k.Revision {
			return Refusal{Conflict, string(k.Key), revision}, false
		}
	}
	if cmd.BaseRevision == m.Revision || len(cmd.Spans) == 0 {
		return Refusal{}, true
	}
	return m.satisfiesSpans(cmd.Spans, cmd.BaseRevision)
}

func (m *Machine) satisfiesSpans(spans []*kvpb.SpanCondition, baseRevision uint64) (Refusal, bool) {
	for _, s := range spans {
		var count uint64
		for key, r := range m.Entries.Ascend(Span{string(s.Start), string(s.End)}) {
			if count++; r.Revision() > baseRevision {
				return Refusal{Conflict, key, r.Revision()}, false
			}
		}
		if count != s.Count {
			return Refusal{Why: Conflict}, false // the proposer still has the view in which to find the deleted key
		}
	}
	return Refusal{}, true
}
