package shard

import (
	"strconv"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestListCopiesLittleBeyondItsResponse(t *testing.T) {
	m := New(0, 1)
	for i := range 40 {
		m.write(copycat.Commit{}, &pb.Write{Writes: []*kvpb.Write{{Key: []byte(strconv.Itoa(i)), Value: make([]byte, maxResponseBytes/4)}}})
	}
	r := m.List("", "", 1000)
	modelrig.Equal(t, len(r.Entries), 4)
	modelrig.Equal(t, r.More, true)
	if allocations := testing.AllocsPerRun(3, func() { m.List("", "", 1000) }); allocations >= 40 {
		t.Errorf("%v allocations for 4 entries of 40", allocations)
	}
}
