package shard

import (
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Size estimates the snapshot.
func (m *Machine) Size() int64 {
	size := m.data.Size() + int64(len(m.outbox.data)+base.RecordOverhead*m.receipts.len())
	for _, data := range m.staged {
		size += int64(len(data))
	}
	return size
}

// Surplus implements base.Trimmer.
func (m *Machine) Surplus() uint64 { return m.data.Surplus() }

// TrimCommand implements base.Trimmer.
func (m *Machine) TrimCommand() base.Message { return &pb.Command{TrimThrough: m.data.SurplusEnd()} }
