package shard

import (
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// Reconcile returns the commands that make restored shards pass the [Audit], if their sources were copied
// before their destinations. It returns none if they pass already, or if keys are lost. The commands may be
// repeated at any time.
func Reconcile(heads []*pb.Head, initial uint32) (steps []Step) {
	if Audit(heads, initial) == nil {
		return nil
	}
	after := make([]*pb.Head, len(heads))
	for i, h := range heads {
		after[i] = new(*h)
		after[i].Staging = nil // a segment that is still frozen is sent again
		for _, source := range h.Staging {
			steps = append(steps, Step{uint32(i), &pb.Command{Discard: &pb.Segment{Source: source, Start: h.Received[source]}}})
		}
		to := pb.Progress{Layout: max(initial, uint32(i)+1)}
		for ; int(to.Layout) < len(heads) && i < len(heads[to.Layout].Received); to.Layout++ {
			if point := heads[to.Layout].Received[i]; point < shardset.EndPoint {
				to.Point = point
				break
			}
		}
		if h.Progress.Before(to) {
			after[i].Progress, after[i].FrozenEnd = &to, 0
			steps = append(steps, Step{uint32(i), &pb.Command{Skip: &to}})
		}
	}
	if Audit(after, initial) != nil {
		return nil
	}
	return steps
}

// Version returns the format version that a command needs.
func Version(cmd *pb.Command) byte {
	switch {
	case cmd.StartTiming:
		return base.V6
	case cmd.Chunk.GetHold() != 0:
		return base.V3
	case cmd.Skip != nil || cmd.Discard != nil:
		return base.V2
	}
	return base.V1
}

// skip advances a source without sending anything.
func (m *Machine) skip(to pb.Progress) {
	if !m.progress.Before(to) || to.Layout > shardset.MaxShards || to.Point >= shardset.EndPoint {
		return
	}
	m.progress, m.outbox = to, outbox{}
	moved := func(point uint64) bool { return m.locate(point) == pb.Code_MOVED }
	var keys []placed
	for p := range m.points.Ascend {
		if moved(p.point) {
			keys = append(keys, p)
		}
	}
	for _, p := range keys {
		m.points.Delete(p)
		m.data.Extract(p.key)
	}
	m.receipts.extract(0, shardset.EndPoint, moved)
	m.mark(kvstate.Event{Kind: eventDeparture, Revision: m.data.Revision + 1})
}

// discard drops a partly received segment.
func (m *Machine) discard(s *pb.Segment) {
	if s.Source < uint32(len(m.received)) && s.Start == m.received[s.Source] {
		m.staged[s.Source] = nil
	}
}
