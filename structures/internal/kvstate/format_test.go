package kvstate

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Release 0.9 gives this fingerprint, so the layout in memory has no effect on snapshots and digests.
func TestSnapshotsAndDigestsMatchRelease(t *testing.T) {
	format := base.Format{Kind: base.KV, Version: 1}
	d := modelrig.NewDriver[Outcome](t, 1, base.NewReplica(format, NewMachine()), base.NewReplica(format, NewMachine()))
	apply := func(cmd *kvpb.Command) Outcome { return d.Apply(1+d.Uint64N(2), modelrig.Must(format.Command(cmd))(t)) }
	apply(&kvpb.Command{Retention: &kvpb.Retention{Events: 20, Bytes: 3000}})
	for round := range 10 {
		lease := apply(&kvpb.Command{Lease: &kvpb.LeaseChange{Type: kvpb.LeaseChange_GRANT, Ttl: int64(4 * time.Second)}}).LeaseID
		for range 50 {
			apply(&kvpb.Command{Writes: []*kvpb.Write{randomWrite(d.Rand, lease), randomWrite(d.Rand, lease)}[d.IntN(2):]})
			d.Advance(100 * time.Millisecond)
		}
		d.Session(1, copycat.SessionClosed)
		if round == 5 {
			d.BeginEpoch(1 << 50)
		}
	}
	modelrig.Equal(t, d.Fingerprint(), "7ea513a26a607765")
}

func randomWrite(random *rand.Rand, lease uint64) *kvpb.Write {
	key := func() []byte { return []byte(strconv.Itoa(random.IntN(20))) }
	w := &kvpb.Write{Key: key(), Value: modelrig.Bytes(random, random.IntN(3)*random.IntN(150))}
	switch random.IntN(10) {
	case 0:
		w.Type = kvpb.Write_DELETE
	case 1:
		w.Type, w.End = kvpb.Write_DELETE_RANGE, key()
	case 2:
		w.Type, w.Ttl = kvpb.Write_RENEW, int64(time.Second)
	case 3:
		w.Ttl = int64(time.Second)
	case 4:
		w.Session = true
	case 5:
		w.Lease = lease
	case 6:
		w.KeepTtl = true
	}
	return w
}
