package shard

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Release 0.9 gives these fingerprints for the source and the destination of a move.
func TestSnapshotsAndDigestsMatchRelease(t *testing.T) {
	source := New(0, 1)
	shards := []*modelrig.Driver[Outcome]{
		modelrig.NewDriver[Outcome](t, 1, base.NewReplica(Format, source), base.NewReplica(Format, New(0, 1))),
		modelrig.NewDriver[Outcome](t, 2, base.NewReplica(Format, New(1, 1)), base.NewReplica(Format, New(1, 1))),
	}
	apply := func(s Step) {
		modelrig.Equal(t, shards[s.Shard].Apply(1, modelrig.Must(Format.Command(s.Command))(t)).Code, pb.Code_OK)
	}
	random := shards[0].Rand
	for token := range uint64(100) {
		put := &kvpb.Write{Key: []byte(strconv.Itoa(random.IntN(40))), Value: modelrig.Bytes(random, random.IntN(20)), Ttl: random.Int64N(2) * int64(time.Hour)}
		apply(Step{0, &pb.Command{Write: &pb.Write{Writes: []*kvpb.Write{put}, Token: token}}})
	}
	for !source.Settled(2) {
		for _, step := range source.Outgoing().Steps(Limits{Keys: 5, Bytes: 1000, ChunkBytes: 200}) {
			apply(step)
		}
	}
	modelrig.Equal(t, shards[0].Fingerprint()+" "+shards[1].Fingerprint(), "8699fef17d60f6ef 8ae7f144b7a2bec1")
}

// Release 0.13 gives these snapshots and digests for a shard that has forgotten receipts, and then moves the others.
func TestUntimedReceiptsMatchRelease(t *testing.T) {
	long.Medium(t)
	shards := []*Machine{New(0, 1), New(1, 1)}
	apply := func(s Step) { shards[s.Shard].Apply(copycat.Commit{Time: time.Unix(1, 0)}, base.Encode(s.Command)) }
	for token := range uint64(70_000) {
		put := &kvpb.Write{Key: []byte(strconv.FormatUint(token%500, 10))}
		apply(Step{0, &pb.Command{Write: &pb.Write{Writes: []*kvpb.Write{put}, Token: ^token}}})
	}
	sum := xxhash.New()
	for !shards[0].Settled(2) {
		for _, step := range shards[0].Outgoing().Steps(Limits{Keys: 100, Bytes: 1 << 20, ChunkBytes: 1 << 20}) {
			apply(step)
		}
		for _, m := range shards {
			modelrig.Is(t, modelrig.Must(base.NewReplica(Format, m).Capture())(t)(sum), nil)
			modelrig.Must(fmt.Fprint(sum, m.Digest()))(t)
		}
	}
	modelrig.Equal(t, fmt.Sprintf("%016x", sum.Sum64()), "bfceb73626dfaff4")
}
