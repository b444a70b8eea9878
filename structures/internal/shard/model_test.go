package shard

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// world is a store without a network. Its router never learns of added shards.
type world struct {
	*rand.Rand
	t        *testing.T
	machines []*Machine
	drivers  []*modelrig.Driver[Outcome]
	settled  uint32
	sent     []Step

	entries   map[string]*kvpb.Entry
	revisions map[string]uint64 // the highest of each key so far
	events    int
	writes    []*pb.Write
	outcomes  []Outcome
}

const initialShards, finalShards = 2, 5

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 1)), t: t, settled: initialShards, entries: map[string]*kvpb.Entry{}, revisions: map[string]uint64{}}
	for i := range uint32(finalShards) {
		m := New(i, initialShards)
		d := modelrig.NewDriver[Outcome](t, seed, base.NewReplica(Format, m), base.NewReplica(Format, New(i, initialShards)))
		w.machines, w.drivers = append(w.machines, m), append(w.drivers, d)
	}
	return w
}

func (w *world) apply(s Step) Outcome {
	return w.drivers[s.Shard].Apply(1, modelrig.Must(Format.Command(s.Command))(w.t))
}

func (w *world) route(write *pb.Write) Outcome {
	point, _ := WritePoint(write)
	for index := shardset.Owner(point, initialShards); ; index = shardset.Successor(point, index) {
		if out := w.apply(Step{index, &pb.Command{Write: write}}); out.Code != pb.Code_MOVED {
			return out
		}
	}
}

func (w *world) write() {
	key := fmt.Sprintf("%d{%d}", w.IntN(2), w.IntN(20))
	old, change := w.entries[key], &kvpb.Write{Key: []byte(key), Value: []byte{byte(w.Int())}, Ttl: w.Int64N(2) * int64(time.Hour)}
	if w.IntN(4) == 0 {
		change.Type = kvpb.Write_DELETE
	}
	required := &kvpb.KeyCondition{Key: change.Key, Revision: old.GetRevision() + w.Uint64N(5)/4}
	write := &pb.Write{Writes: []*kvpb.Write{change}, Revisions: []*kvpb.KeyCondition{required}, Token: uint64(len(w.writes) + 1)}
	out := w.route(write)
	if out.Code == pb.Code_MOVING {
		return
	}
	w.writes, w.outcomes = append(w.writes, write), append(w.outcomes, out)
	if required.Revision != old.GetRevision() {
		modelrig.Equal(w.t, out.Code, pb.Code_CONFLICT)
		return
	}
	modelrig.Equal(w.t, out, Outcome{Existed: old != nil, Revision: out.Revision})
	if delete(w.entries, key); change.Type == kvpb.Write_PUT {
		e := &kvpb.Entry{
			Key: change.Key, Value: change.Value, Revision: out.Revision,
			CreateRevision: cmp.Or(old.GetCreateRevision(), out.Revision), Version: old.GetVersion() + 1,
		}
		if w.entries[key] = e; change.Ttl > 0 {
			e.Expires = w.drivers[0].Next.Time.UnixNano() + change.Ttl
		}
	} else if old == nil {
		return
	}
	modelrig.Equal(w.t, out.Revision > w.revisions[key], true)
	w.revisions[key] = out.Revision
	w.events++
}

func (w *world) repeatWrite() {
	i := w.IntN(len(w.writes))
	write, want := *w.writes[i], w.outcomes[i]
	if want.Replayed = true; w.IntN(2) == 0 {
		write.Fingerprint, want = 1, Outcome{Code: pb.Code_TOKEN_REUSED}
	}
	if out := w.route(&write); out.Code != pb.Code_MOVING {
		modelrig.Equal(w.t, out, want)
	}
}

// move plays a server that stops after any step, and one whose old command arrives late.
func (w *world) move() {
	if out := w.machines[w.Uint32N(w.settled)].Outgoing(); out.Layout == w.settled && w.settled < finalShards {
		steps := out.Steps(Limits{Keys: 1 + w.Uint32N(3), Bytes: 1000, ChunkBytes: 50 + w.Uint32N(400)})
		for _, s := range steps[:1+w.IntN(len(steps))] {
			modelrig.Equal(w.t, w.apply(s), Outcome{})
			w.sent = append(w.sent, s)
		}
		modelrig.Equal(w.t, w.apply(w.sent[w.IntN(len(w.sent))]), Outcome{})
	}
	if !slices.ContainsFunc(w.machines[:w.settled], func(m *Machine) bool { return m.progress.Layout == w.settled }) {
		w.settled++
	}
}

func (w *world) heads() (heads []*pb.Head) {
	for _, m := range w.machines {
		heads = append(heads, m.Head())
	}
	return heads
}

func (w *world) check() {
	modelrig.Equal(w.t, len(Audit(w.heads(), initialShards)), 0)
	var want, listed []*kvpb.Entry
	for _, key := range slices.Sorted(maps.Keys(w.entries)) {
		want = append(want, w.entries[key])
		owners, frozen := 0, false
		for _, m := range w.machines {
			if r := m.Get([]byte(key)); r.Code == pb.Code_OK {
				owners++
				modelrig.Equal(w.t, r.Entries, want[len(want)-1:])
			}
			// After a restore, a shard that was copied late may have frozen the key for a move beyond the settled ones.
			frozen = frozen || slices.ContainsFunc(m.outbox.entries, func(e *kvpb.Entry) bool { return string(e.Key) == key })
		}
		modelrig.Equal(w.t, owners == 1 || owners == 0 && frozen, true)
	}
	for after, more := "", true; more; more = after != "" {
		listing, limit := Listing{Shards: initialShards}, 1+w.IntN(8)
		for i := uint32(0); i < listing.Shards; i++ {
			listing.Add(w.machines[i].List("", after, limit))
			if w.IntN(20) == 0 {
				w.move()
			}
		}
		page, next := listing.Page(limit)
		listed, after = append(listed, page...), next
	}
	modelrig.Equal(w.t, listed, want)
}

func TestModel(t *testing.T) {
	modelrig.Seeds(t, func(t *testing.T, seed uint64) {
		w := newWorld(t, seed)
		for range 40 {
			w.write()
		}
		for w.settled < finalShards {
			w.write()
			if w.IntN(30) == 0 {
				w.apply(Step{w.Uint32N(w.settled), &pb.Command{StartTiming: true}})
			}
			w.repeatWrite()
			w.move()
			w.check()
		}
		kept := len(w.entries)
		maps.DeleteFunc(w.entries, func(_ string, e *kvpb.Entry) bool { return e.Expires != 0 })
		changes := 0
		for i, m := range w.machines {
			w.drivers[i].Advance(time.Hour)
			changes += len(slices.DeleteFunc(m.Events("", 0).Events, func(e *pb.Event) bool { return e.Arrival != nil }))
			modelrig.Equal(t, m.points.Len(), m.data.Entries.Len())
		}
		w.check()
		modelrig.Equal(t, changes, w.events+kept-len(w.entries))

		fresh := newWorld(t, seed)
		for _, s := range w.sent {
			fresh.drivers[s.Shard].ApplyCorrupt(1, modelrig.Must(Format.Command(s.Command))(t))
			fresh.apply(s)
		}
	})
}

func TestKeyExpiresOnceInTransit(t *testing.T) {
	w, key := newWorld(t, 0), "k"
	for shardset.Successor(shardset.Point(key), 0) != initialShards {
		key += "k"
	}
	w.route(&pb.Write{Writes: []*kvpb.Write{{Key: []byte(key), Ttl: 1}}})
	for range 2 { // the freeze, then the rest
		for _, s := range w.machines[0].Outgoing().Steps(Limits{Keys: 10, Bytes: 1000, ChunkBytes: 1000}) {
			w.apply(s)
		}
		modelrig.Equal(t, w.machines[initialShards].Head().Keys, 0)
		for _, d := range w.drivers {
			d.Advance(time.Second)
		}
	}
	modelrig.Equal(t, len(w.machines[0].Events("", 0).Events), 1)
	modelrig.Equal(t, w.machines[initialShards].Events("", 0).Events[1].Type, uint32(kvstate.EventExpire))
}

func TestLateSegmentIsHeld(t *testing.T) {
	key, limits := []byte("k"), Limits{Keys: 10, Bytes: 1000, ChunkBytes: 1000, Late: 2 * time.Second, Hold: 3 * time.Second}
	for point := shardset.Point("k"); shardset.Owner(point, 2) != 0 || shardset.Owner(point, 3) != 2 || shardset.Owner(point, 4) != 3; point = shardset.Point(string(key)) {
		key = append(key, 'k')
	}
	// arrive moves a key with a TTL of a second to shard 2, which takes so long.
	arrive := func(after time.Duration) (*world, *Machine) {
		w := newWorld(t, 0)
		w.route(&pb.Write{Writes: []*kvpb.Write{{Key: key, Ttl: int64(time.Second)}}})
		modelrig.Equal(t, []bool{w.machines[0].Expiring(time.Second / 2), w.machines[0].Expiring(time.Minute)}, []bool{false, true})
		w.apply(w.machines[0].Outgoing().Steps(limits)[0])
		modelrig.Equal(t, w.machines[0].Expiring(time.Minute), true)
		w.drivers[2].Advance(after)
		for _, s := range w.machines[0].Outgoing().Steps(limits) {
			w.apply(s)
		}
		return w, w.machines[2]
	}
	_, m := arrive(limits.Late - time.Second/2)
	modelrig.Equal(t, m.Get(key), &pb.Response{})

	w, m := arrive(time.Minute)
	refresh := []*kvpb.Write{{Key: key, Ttl: int64(time.Hour)}}
	for _, write := range []*pb.Write{
		{Writes: []*kvpb.Write{{Key: key}}}, {Writes: []*kvpb.Write{{Key: key, Type: kvpb.Write_DELETE}}}, {Existing: [][]byte{key}},
		{Revisions: []*kvpb.KeyCondition{{Key: key, Revision: 1}}}, {Writes: refresh, Revisions: []*kvpb.KeyCondition{{Key: key}}},
	} {
		modelrig.Equal(t, w.route(write).Code, pb.Code_MOVING)
	}
	modelrig.Equal(t, []pb.Code{m.Get(key).Code, m.List("", "", 1).Code}, []pb.Code{pb.Code_MOVING, pb.Code_MOVING})
	w.drivers[2].Advance(limits.Hold)
	modelrig.Equal(t, m.Get(key), &pb.Response{})

	w, m = arrive(time.Minute)
	modelrig.Equal(t, w.route(&pb.Write{Writes: refresh, Revisions: []*kvpb.KeyCondition{{Key: key, Revision: 1}}}).Existed, true)
	w.drivers[2].Advance(limits.Hold)
	modelrig.Equal(t, m.Get(key).Entries[0].Version, 2)

	// A held key moves on with its own deadline.
	w, m = arrive(time.Minute)
	w.apply(m.Outgoing().Steps(limits)[0])
	e := m.List("", "", 1).Entries[0]
	modelrig.Equal(t, e.Session == 0 && e.Expires == w.drivers[0].Next.Time.Add(time.Second).UnixNano(), true)
}
