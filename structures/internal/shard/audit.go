package shard

import (
	"slices"

	pb "github.com/copycat-replication/copycat/structures/internal/shardedpb"
)

// Audit compares the heads of shards that no move is changing. Shards beyond them count as empty. It returns
// nil if the moves can resume, and otherwise the ranges that are lost, owned twice or frozen. A range may be empty.
func Audit(heads []*pb.Head, initial uint32) (ranges []*pb.Range) {
	consistent := true
	for i, from := range heads {
		source := uint32(i)
		for index := max(initial, source+1); index < max(uint32(len(heads)), from.GetShards()); index++ {
			released, frozen := sent(from, index)
			received, staging := uint64(0), false
			if int(index) < len(heads) && i < len(heads[index].GetReceived()) {
				received, staging = heads[index].Received[i], slices.Contains(heads[index].Staging, source)
			}
			arrived, inTransit := received == frozen && !staging, received == released && released < frozen
			if arrived && released == frozen {
				continue
			}
			consistent = consistent && (arrived || inTransit)
			ranges = append(ranges, &pb.Range{Source: source, Destination: index, Start: min(released, received), End: max(frozen, received)})
		}
	}
	if consistent {
		return nil
	}
	return ranges
}

// sent returns the points below which a source has released, and at least frozen, what it owes a destination.
func sent(source *pb.Head, destination uint32) (released, frozen uint64) {
	switch p := source.GetProgress(); {
	case p.GetLayout() > destination:
		return EndPoint, EndPoint
	case p.GetLayout() == destination:
		return p.Point, max(p.Point, source.FrozenEnd)
	}
	return 0, 0
}

// Covers reports whether a point is in one of the ranges.
func Covers(ranges []*pb.Range, point uint64) bool {
	return slices.ContainsFunc(ranges, func(r *pb.Range) bool {
		source, next := jump(point, r.Destination)
		return source == r.Source && next == r.Destination && r.Start <= point && point < r.End
	})
}
