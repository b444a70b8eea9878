package shard

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// Markers in the history, which watchers use but do not report.
const (
	eventDeparture kvstate.EventType = 64 + iota // wakes the watchers, which then learn of the new shard
	eventArrival                                 // its key is the encoded Segment
)

// scanFactor bounds the keys that a freeze examines, as a multiple of those that it may take.
const scanFactor = 32

// outbox holds the frozen segment, if any. It is replaced, never changed.
type outbox struct {
	segment *pb.Segment
	data    []byte        // the encoded Items
	entries []*kvpb.Entry // derived from data, for listings
	since   int64         // the log time of the freeze; not replicated, and zero after a snapshot
}

func (m *Machine) owes(point uint64) bool {
	return shardset.Successor(point, m.index) == m.progress.Layout
}

// freeze takes the next segment out of the map. It does nothing if that has happened already.
func (m *Machine) freeze(f *pb.Freeze) {
	if *f.From != m.progress || m.outbox.segment != nil {
		return
	}
	keys, end := m.nextSegment(int(f.Keys), int(f.Bytes))
	if m.Timed() { // older builds do not count receipts
		end = m.limitReceipts(int(f.Keys), end)
		keys = slices.DeleteFunc(keys, func(p placed) bool { return p.point >= end })
	}
	items := pb.Items{Receipts: m.receipts.extract(m.progress.Point, end, m.owes)}
	for _, p := range keys {
		m.points.Delete(p)
		items.Entries = append(items.Entries, unhold(m.data.Extract(p.key).Store(&kvpb.Entry{Key: []byte(p.key)})))
	}
	m.mark(kvstate.Event{Kind: eventDeparture, Revision: m.data.Revision + 1})
	data := base.Encode(&items)
	m.outbox = outbox{data: data, entries: items.Entries, since: m.latest.UnixNano(), segment: &pb.Segment{
		Source: m.index, Start: m.progress.Point, End: end, Bytes: uint64(len(data)), Revision: m.data.Revision, Sequence: m.Sequence(),
	}}
}

// nextSegment selects owed keys up to the limits, but never separates the keys of one point.
func (m *Machine) nextSegment(maxKeys, maxBytes int) (keys []placed, end uint64) {
	end = shardset.EndPoint
	last, scanned, size := m.progress.Point, 0, 0
	m.points.AscendGreaterOrEqual(placed{point: last}, func(p placed) bool {
		if p.point != last && (len(keys) >= maxKeys || size >= maxBytes || scanned/scanFactor >= maxKeys) {
			end = p.point
			return false
		}
		last, scanned = p.point, scanned+1
		if m.owes(p.point) {
			keys, size = append(keys, p), size+len(p.key)+len(m.data.Entries.Get(p.key).Value())
		}
		return true
	})
	return keys, end
}

// limitReceipts lowers the end of the next segment so that its receipts keep to the same limits as its keys.
func (m *Machine) limitReceipts(limit int, end uint64) uint64 {
	last, scanned, owed := m.progress.Point, 0, 0
	m.receipts.ascend(last, end, func(_ slot, point uint64) bool {
		if point != last && (owed >= limit || scanned/scanFactor >= limit) {
			end = point
			return false
		}
		if last, scanned = point, scanned+1; m.owes(point) {
			owed++
		}
		return true
	})
	return end
}

func (m *Machine) mark(e kvstate.Event) {
	m.data.Publish(e)
	m.data.History.Trim()
}

// stage stores what is new in a chunk, and takes over the segment once it is complete.
func (m *Machine) stage(c copycat.Commit, chunk *pb.Chunk) pb.Code {
	s := chunk.Segment
	if s.Source >= uint32(len(m.received)) || s.Start > m.received[s.Source] || s.End <= s.Start {
		return pb.Code_MALFORMED
	}
	if s.Start < m.received[s.Source] {
		return pb.Code_OK
	}
	data := m.staged[s.Source]
	if chunk.Offset > uint64(len(data)) {
		return pb.Code_MALFORMED
	}
	data = append(data, chunk.Data[min(len(data)-int(chunk.Offset), len(chunk.Data)):]...)
	if uint64(len(data)) < s.Bytes {
		m.staged[s.Source] = data
		return pb.Code_OK
	}
	m.staged[s.Source] = nil
	var items pb.Items
	if items.Unmarshal(data) != nil {
		return pb.Code_MALFORMED
	}
	if now := c.Time.UnixNano(); chunk.Hold > 0 && now > chunk.LateAfter {
		for _, e := range items.Entries {
			hold(e, now+chunk.Hold)
		}
	}
	m.adopt(s, &items, c.Time)
	m.OnTimer(c) // keys and receipts may have expired in transit
	return pb.Code_OK
}

func (m *Machine) adopt(s *pb.Segment, items *pb.Items, now time.Time) {
	for _, e := range items.Entries {
		key := string(e.Key)
		m.data.Insert(key, kvstate.LoadRecord(e))
		m.points.ReplaceOrInsert(placed{shardset.Point(key), key})
	}
	for _, r := range items.Receipts { // also beyond the limit, since a refusal would stop the move
		if m.receipts.find(r.Point, r.Token) == nil {
			m.receipts.add(*r, now)
		}
	}
	m.received[s.Source] = s.End
	// Passing the source's revision keeps each key's revisions increasing, a deleted key's too.
	m.mark(kvstate.Event{Kind: eventArrival, Revision: max(m.data.Revision, s.Revision) + 1, Key: string(base.Encode(s))})
}

// release drops the segment that was frozen at from.
func (m *Machine) release(from pb.Progress) {
	if from != m.progress || m.outbox.segment == nil {
		return
	}
	if m.progress.Point = m.outbox.segment.End; m.progress.Point == shardset.EndPoint {
		m.progress = pb.Progress{Layout: from.Layout + 1}
	}
	m.outbox = outbox{}
}

// Outgoing is a source's position in a move. It stays valid while the machine changes.
type Outgoing struct {
	pb.Progress
	source uint32
	timed  bool
	outbox outbox
}

// Outgoing returns the shard's position as a source.
func (m *Machine) Outgoing() Outgoing { return Outgoing{m.progress, m.index, m.Timed(), m.outbox} }

// Frozen reports whether a segment is in transit.
func (o Outgoing) Frozen() bool { return o.outbox.segment != nil }

// Limits bounds a segment, whose keys are unavailable while it moves, and each command that carries it.
type Limits struct {
	Keys, Bytes, ChunkBytes uint32
	// A segment that has been frozen for longer than Late has its keys held for Hold. That needs version 3.
	Late, Hold time.Duration
}

// Step is a command and the shard that must commit it.
type Step struct {
	Shard   uint32
	Command *pb.Command
}

// Steps returns the commands that advance the move. Each must succeed before the next is proposed. They
// may be repeated or abandoned at any time, by any number of servers.
func (o Outgoing) Steps(l Limits) (steps []Step) {
	if o.timed { // otherwise the destination would drop the receipts' windows
		steps = append(steps, Step{o.Layout, &pb.Command{StartTiming: true}})
	}
	if !o.Frozen() {
		return append(steps, Step{o.source, &pb.Command{Freeze: &pb.Freeze{From: &o.Progress, Keys: l.Keys, Bytes: l.Bytes}}})
	}
	data, size := o.outbox.data, int(l.ChunkBytes)
	for at := 0; at == 0 || at < len(data); at += size {
		chunk := &pb.Chunk{Segment: o.outbox.segment, Offset: uint64(at), Data: data[at:min(at+size, len(data))]}
		if l.Hold > 0 {
			chunk.LateAfter, chunk.Hold = o.outbox.since+int64(l.Late), int64(l.Hold)
		}
		steps = append(steps, Step{o.Layout, &pb.Command{Chunk: chunk}})
	}
	return append(steps, Step{o.source, &pb.Command{Release: &o.Progress}})
}
