package shard

import (
	"slices"

	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
)

// Audit compares the heads of shards that no move is changing. Shards beyond them count as empty. It returns
// nil if the moves can resume, and otherwise the ranges that are lost, owned twice or frozen. A range may be empty.
func Audit(heads []*pb.Head, initial uint32) (ranges []*pb.Range) {
	consistent := true
	for i, from := range heads {
		source := uint32(i)
		for index := max(initial, source+1); index < max(uint32(len(heads)), from.GetShards()); index++ {
			released := shardset.Released(from.GetProgress(), index)
			frozen := released // the point below which it has at least frozen what it owes
			if from.GetProgress().GetLayout() == index {
				frozen = max(released, from.FrozenEnd)
			}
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

// Covers reports whether a point is in one of the ranges.
func Covers(ranges []*pb.Range, point uint64) bool {
	return slices.ContainsFunc(ranges, func(r *pb.Range) bool {
		source, next := shardset.Jump(point, r.Destination)
		return source == r.Source && next == r.Destination && r.Start <= point && point < r.End
	})
}

// SameMoves reports whether no step of a move lies between two heads of a shard.
func SameMoves(a, b *pb.Head) bool {
	return a.GetProgress().GetLayout() == b.GetProgress().GetLayout() && a.GetProgress().GetPoint() == b.GetProgress().GetPoint() &&
		a.GetFrozenEnd() == b.GetFrozenEnd() && slices.Equal(a.GetReceived(), b.GetReceived()) && slices.Equal(a.GetStaging(), b.GetStaging())
}
