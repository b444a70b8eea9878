package queue

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

func onceCommand(key uint64, window time.Duration) *queuepb.Command {
	return &queuepb.Command{Op: queuepb.Command_PUT_ONCE, Key: binary.BigEndian.AppendUint64(make([]byte, 8), key), Nanos: int64(window)}
}

func TestPutOnceMatchesModel(t *testing.T) {
	rig.Seeds(t, func(t *testing.T, seed uint64) {
		m := newMachine()
		d := rig.NewDriver[result](t, seed, base.NewReplica(format, m), base.NewReplica(format, newMachine()))
		apply := func(cmd *queuepb.Command) result { return d.Apply(1, rig.Must(format.In(base.V3).Command(cmd))(t)) }
		apply(onceCommand(0, 0))
		ids, windows, queued := map[uint64]uint64{0: 1}, map[uint64]time.Time{}, map[uint64]bool{1: true}
		for range 300 {
			d.Advance(time.Duration(d.IntN(20)) * time.Second)
			if key, window := d.Uint64N(6), time.Duration(d.IntN(4))*time.Minute; d.IntN(3) > 0 {
				if !queued[ids[key]] && !windows[key].After(d.Next.Time) {
					ids[key], windows[key], queued[d.Next.First] = d.Next.First, d.Next.Time.Add(window), true
				}
				rig.Equal(t, apply(onceCommand(key, window)).item.id, ids[key])
			} else if taken := apply(&queuepb.Command{Op: queuepb.Command_TAKE, Session: 1, Serial: 1}); taken.err == nil {
				rig.Is(t, apply(&queuepb.Command{Op: queuepb.Command_ACK, Session: 1, Serial: 1}).err, nil)
				delete(queued, taken.item.id)
			}
			rig.Equal(t, m.length(), len(queued))
		}
		d.Advance(5 * time.Minute)
		rig.Equal(t, m.keys.len(), len(queued))
		for key := range uint64(50) {
			d.ApplyCorrupt(1, rig.Must(format.In(base.V3).Command(onceCommand(key, time.Second)))(t))
		}
	})
}

func TestPutOnceRefusesTooManyKeys(t *testing.T) {
	long.Only(t)
	m, now := newMachine(), time.Unix(1, 0)
	m.limits.Items = 2 * base.MaxRememberedKeys
	put := func(key uint64) result {
		return m.putOnce(copycat.Commit{First: key + 1, Time: now}, onceCommand(key, time.Hour))
	}
	for key := range uint64(base.MaxRememberedKeys) {
		rig.Is(t, put(key).err, nil)
	}
	rig.Is(t, put(base.MaxRememberedKeys).err, ErrFull)
	rig.Equal(t, put(0).item.id, 1)
}
