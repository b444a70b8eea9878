package raftgroup

import (
	"encoding/binary"
	"testing"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/wal"
)

// BenchmarkDrop takes ten thousand replicas off a host's lists, one after the
// other, as a node that leaves does; an operation is one of them.
func BenchmarkDrop(b *testing.B) {
	const replicas = 10_000
	var groups []*replica.Replica
	var h *Host
	for i := 0; b.Loop(); i++ {
		if i%replicas == 0 {
			b.StopTimer()
			h = newHost(Config{Clock: fixture.FixedClock{}})
			for n := range uint64(replicas) {
				var genesis api.Genesis
				binary.BigEndian.PutUint64(genesis.Group.Structure[8:], n+1)
				genesis.Token = api.Token(genesis.Group.Structure)
				meta := wire.EncodeReplica(grouppb.Replica{Replica: 1, Phase: grouppb.Replica_PREPARED}, genesis)
				err := h.rt.Open(wal.GroupState{Group: n + 1, Meta: meta})
				if err != nil {
					b.Fatal(err)
				}
			}
			groups = h.registry.replicas()
			b.StartTimer()
		}
		h.registry.Drop(groups[i%replicas])
	}
}
