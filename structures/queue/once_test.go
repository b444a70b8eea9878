package queue

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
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

// rememberKeys adds the keys with the IDs from first to last. The window of each ends at its ID, and every 100th is queued.
func rememberKeys(m *machine, first, last uint64) {
	for id := first; id <= last; id++ {
		m.keys.insert(numberedKey(id))
	}
}

func numberedKey(id uint64) onceKey {
	k := onceKey{id: id, until: int64(id), queued: id%100 == 0}
	binary.BigEndian.PutUint64(k.hash[:], rand.NewPCG(id, 0).Uint64())
	return k
}

type countedDeletions struct {
	base.Tree[onceKey]
	count *int
}

func (c countedDeletions) DeleteMin() (onceKey, bool) {
	*c.count++
	return c.Tree.DeleteMin()
}

func captured(t *testing.T, m *machine) []byte {
	var snapshot bytes.Buffer
	rig.Is(t, rig.Must(base.NewReplica(format, m).Capture())(t)(&snapshot), nil)
	return snapshot.Bytes()
}

func TestForgettingMostKeysDeletesNoneSingly(t *testing.T) {
	const keys = 4000
	for now, wantDeletions := range map[uint64]int{100: 99, keys - 100: 0, keys: 0} {
		m, want, deletions := newMachine(), newMachine(), 0
		rememberKeys(m, 1, keys)
		m.keys.left = countedDeletions{m.keys.left, &deletions}
		m.OnTimer(copycat.Commit{Time: time.Unix(0, int64(now))})
		rig.Equal(t, deletions, wantDeletions)

		for id := uint64(1); id <= keys; id++ {
			k := numberedKey(id)
			_, remembered := m.keys.get(k.hash)
			if rig.Equal(t, remembered, k.queued || id > now); remembered {
				want.keys.insert(k)
			}
		}
		rig.Equal(t, m.Digest(), want.Digest())
		rig.Equal(t, m.NextDeadline(), want.NextDeadline())
		rig.Equal(t, captured(t, m), captured(t, want))
	}
}

// Release 0.14 gives the same results.
func TestRememberedKeysKeepTheirSnapshotAndDigest(t *testing.T) {
	m := newMachine()
	rememberKeys(m, 1, 4000)
	m.OnTimer(copycat.Commit{Time: time.Unix(0, 3500)})
	rig.Equal(t, fmt.Sprintf("%x %x", m.Digest(), base.Hash("", captured(t, m))), "71404901e0546ac4 f8b36cbd00568f68")
}

// BenchmarkForgetKeys measures how long a queue stalls when the windows of many keys end together.
func BenchmarkForgetKeys(b *testing.B) {
	for _, percent := range []int64{10, 70, 100} {
		b.Run(fmt.Sprint("percent=", percent), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				m := newMachine()
				rememberKeys(m, 1, base.MaxRememberedKeys)
				m.Capture() // as in a running queue, a snapshot has shared the trees' nodes
				b.StartTimer()
				m.OnTimer(copycat.Commit{Time: time.Unix(0, base.MaxRememberedKeys*percent/100)})
			}
		})
	}
}
