package shard

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// A response ends with the element that reaches either limit.
const (
	maxResponseBytes  = 1 << 20
	maxEventsExamined = 1024
)

// Decides reports whether a write would get another answer than MOVING.
func (m *Machine) Decides(w *pb.Write) bool {
	point, _ := WritePoint(w)
	return m.locate(point) != pb.Code_MOVING && !m.awaitsHold(w)
}

// Sequence returns the sequence number that the next event follows.
func (m *Machine) Sequence() uint64 { return m.sequenceAfter(m.sequence) }

// sequenceAfter returns the greatest sequence number that covers only so many events.
func (m *Machine) sequenceAfter(events uint64) uint64 { return m.gaps.Number(events+1) - 1 }

// compacted returns the number of events that are no longer retained.
func (m *Machine) compacted() uint64 { return m.sequence - uint64(len(m.data.History.Events)) }

// Settled reports whether this copy has applied all moves among the first n shards.
func (m *Machine) Settled(n uint32) bool {
	return m.progress.Layout >= n && (len(m.received) == 0 || slices.Min(m.received) == shardset.EndPoint)
}

// Get answers with the key's entry, if there is one.
func (m *Machine) Get(key []byte) *pb.Response {
	name := string(key)
	r := &pb.Response{Code: m.locate(shardset.Point(name))}
	if record := m.data.Entries.Get(name); record != kvstate.Absent {
		r.Entries = []*kvpb.Entry{record.Store(&kvpb.Entry{Key: key})}
	}
	if slices.ContainsFunc(r.Entries, isHeld) {
		return &pb.Response{Code: pb.Code_MOVING}
	}
	return r
}

// Head describes the shard's history and moves.
func (m *Machine) Head() *pb.Head {
	h := &pb.Head{
		Sequence: m.Sequence(), Compacted: m.gaps.Number(m.compacted()), Gaps: m.gaps.Encode(),
		Shards: m.progress.Layout, Received: slices.Clone(m.received), Keys: uint64(m.data.Entries.Len()),
		Progress: new(m.progress), FrozenEnd: m.outbox.segment.GetEnd(), Timed: m.Timed(),
	}
	for source, data := range m.staged {
		if len(data) > 0 {
			h.Staging = append(h.Staging, uint32(source))
		}
	}
	if m.progress.Point > 0 || m.outbox.segment != nil {
		h.Shards++
	}
	return h
}

// Events answers with the changes under a prefix and the arrivals that follow a sequence number.
func (m *Machine) Events(prefix string, after uint64) *pb.Response {
	h := m.Head()
	seen := m.gaps.Rank(min(after, math.MaxInt64)+1) - 1
	var events []kvstate.Event
	if Retains(h, after) {
		events = m.data.History.Events[min(seen, m.sequence)-m.compacted():]
	} else if events = m.spilled(after, seen); len(events) == 0 {
		return &pb.Response{Code: pb.Code_COMPACTED}
	}
	r, size := &pb.Response{Head: h}, 0
	for _, e := range events[:min(len(events), maxEventsExamined)] {
		seen++
		if out := export(e, prefix); out != nil {
			out.Sequence, r.Events = m.gaps.Number(seen), append(r.Events, out)
			if size += out.Size(); size >= maxResponseBytes {
				break
			}
		}
	}
	h.Sequence = m.sequenceAfter(seen)
	return r
}

// spilled returns compacted events that follow a sequence number, which covers so many events.
func (m *Machine) spilled(after, seen uint64) []kvstate.Event {
	if _, lost := m.gaps.Resolve(after + 1); lost || seen >= m.compacted() {
		return nil
	}
	return m.data.History.Spilled(m.compacted() - seen)
}

// NoteWatcher makes this copy keep a large change until its watchers have fetched it. It only needs a read lock.
func (m *Machine) NoteWatcher() { m.data.History.Spill.Want() }

// Retains reports whether a shard has all events after a sequence number, and that number is of no lost history.
func Retains(h *pb.Head, after uint64) bool {
	gaps, err := base.DecodeGaps(h.GetGaps())
	_, lost := gaps.Resolve(after + 1)
	return err == nil && !lost && after >= h.GetCompacted()
}

// export returns nil for an event that a watcher of the prefix does not need.
func export(e kvstate.Event, prefix string) *pb.Event {
	switch {
	case e.Kind == eventArrival:
		if s := new(pb.Segment); s.Unmarshal([]byte(e.Key)) == nil {
			return &pb.Event{Arrival: s}
		}
	case e.Kind != eventDeparture && strings.HasPrefix(e.Key, prefix):
		entry := &kvpb.Entry{Key: []byte(e.Key), Revision: e.Revision}
		return &pb.Event{Type: uint32(e.Kind), Entry: cmp.Or(e.After.Store(entry), entry)}
	}
	return nil
}
