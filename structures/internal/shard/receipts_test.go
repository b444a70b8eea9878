package shard

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// pair is a store that grows from one shard to two. Unlike a world, it is quick enough for a million writes.
type pair struct {
	tb     testing.TB
	shards [2]*Machine
	now    time.Time
}

func newPair(tb testing.TB) *pair {
	return &pair{tb: tb, shards: [2]*Machine{New(0, 1), New(1, 1)}, now: time.Unix(1_800_000_000, 500)}
}

func newTimedPair(tb testing.TB) *pair {
	p := newPair(tb)
	p.apply(Step{0, &pb.Command{StartTiming: true}})
	return p
}

func (p *pair) apply(s Step) Outcome {
	return p.shards[s.Shard].Apply(copycat.Commit{Time: p.now}, base.Encode(s.Command))
}

func (p *pair) advance(by time.Duration) {
	p.now = p.now.Add(by)
	for _, m := range p.shards {
		for due := m.NextDeadline(); !due.IsZero() && !due.After(p.now); due = m.NextDeadline() { // one log entry each
			m.OnTimer(copycat.Commit{Time: p.now})
		}
	}
}

// keyOf spreads the writes over 5,000 keys.
func keyOf(n int) string { return strconv.Itoa(n % 5000) }

// tokenOf is as scattered as the hash of an idempotency key.
func tokenOf(n int) uint64 { return uint64(n+1) * 0x9e3779b97f4a7c15 }

// write commits the write number n. It deletes an absent key, so that it leaves only a receipt.
func (p *pair) write(n int, window time.Duration) Outcome {
	cmd := &pb.Command{Write: &pb.Write{
		Writes: []*kvpb.Write{{Type: kvpb.Write_DELETE, Key: []byte(keyOf(n))}}, Token: tokenOf(n), Window: int64(window),
	}}
	if out := p.apply(Step{0, cmd}); out.Code != pb.Code_MOVED {
		return out
	}
	return p.apply(Step{1, cmd})
}

func (p *pair) writeRange(from, to int, window time.Duration) {
	for n := from; n < to; n++ {
		if out := p.write(n, window); out != (Outcome{}) {
			p.tb.Fatalf("write %d: %+v", n, out)
		}
	}
}

func (p *pair) remembers(n int) bool {
	point := shardset.Point(keyOf(n))
	return p.shards[0].receipts.find(point, tokenOf(n)) != nil || p.shards[1].receipts.find(point, tokenOf(n)) != nil
}

// grow moves the keys, and returns the most receipts in a segment.
func (p *pair) grow(keys uint32) (most int) {
	for !p.shards[0].Settled(2) {
		out := p.shards[0].Outgoing()
		var items pb.Items
		rig.Is(p.tb, items.Unmarshal(out.outbox.data), nil)
		most = max(most, len(items.Receipts))
		for _, s := range out.Steps(Limits{Keys: keys, Bytes: 1 << 20, ChunkBytes: 256 << 10}) {
			rig.Equal(p.tb, p.apply(s), Outcome{})
		}
	}
	return most
}

func TestUntimedShardKeepsOnlyTheLatestReceipts(t *testing.T) {
	p := newPair(t)
	p.writeRange(0, latestReceipts+1, time.Hour)
	rig.Equal(t, []bool{p.remembers(0), p.remembers(1), p.shards[0].NextDeadline().IsZero()}, []bool{false, true, true})

	// Any of them may be new when the timing starts. A second start changes nothing.
	p.advance(time.Hour)
	for range 2 {
		p.apply(Step{0, &pb.Command{StartTiming: true}})
		p.advance(base.DefaultWindow / 2)
	}
	p.writeRange(-3, -1, 0)
	rig.Equal(t, p.write(1, 0), Outcome{Replayed: true})
	p.advance(time.Second)
	rig.Equal(t, []bool{p.remembers(1), p.remembers(2), p.remembers(3)}, []bool{false, false, true})
}

func TestReceiptLastsForItsWindowAndWhileAmongTheLatest(t *testing.T) {
	p := newTimedPair(t)
	p.write(0, time.Hour) // must not hold up the next ones
	p.write(1, 0)
	p.write(2, 1)
	p.advance(time.Second)
	p.writeRange(3, 3+latestReceipts, time.Minute)
	remembered := func() []bool { return []bool{p.remembers(0), p.remembers(1), p.remembers(2), p.remembers(3)} }
	rig.Equal(t, remembered(), []bool{true, true, false, true})

	p.advance(base.DefaultWindow - time.Second)
	rig.Equal(t, p.write(1, time.Hour), Outcome{Replayed: true}) // which does not extend the window
	p.advance(time.Second)
	rig.Equal(t, remembered(), []bool{true, false, false, true})
	p.advance(time.Hour)
	rig.Equal(t, remembered(), []bool{false, false, false, true})
	rig.Equal(t, p.shards[0].NextDeadline().IsZero(), true) // an idle shard needs no log entries
}

func TestEarlierDeadlineOfKeyAndReceiptComesFirst(t *testing.T) {
	p := newTimedPair(t)
	p.shards[0].receipts.add(pb.Receipt{Token: 1, Displaced: true, Until: uint32(p.now.Unix() + 60)}, p.now)
	for ttl, want := range map[time.Duration]int64{time.Hour: 60, time.Second: 1} {
		p.apply(Step{0, &pb.Command{Write: &pb.Write{Writes: []*kvpb.Write{{Key: []byte("k"), Ttl: int64(ttl)}}}}})
		rig.Equal(t, p.shards[0].NextDeadline().Unix()-p.now.Unix(), want)
	}
}

// All windows have ended when an old backup is restored.
func TestOneEntryForgetsOnlySoManyReceipts(t *testing.T) {
	const displaced = 2*expiryBatch + 1
	p := newTimedPair(t)
	m := p.shards[0]
	for n := range displaced {
		m.receipts.add(pb.Receipt{Token: tokenOf(n), Displaced: true, Until: 1}, p.now)
	}
	for _, left := range []int{expiryBatch + 1, 1, 0} {
		rig.Equal(t, m.NextDeadline(), time.Unix(1, 0))
		m.OnTimer(copycat.Commit{Time: p.now})
		rig.Equal(t, m.receipts.len(), left)
	}
	rig.Equal(t, m.NextDeadline().IsZero(), true)
}

// Each snapshot is written only after further changes, and the shard then continues from a later one.
func TestReceiptsMatchModel(t *testing.T) {
	long.Medium(t)
	p, random := newTimedPair(t), rand.New(rand.NewPCG(1, 1))
	var ends []time.Time // by write
	restore := func(write func(*bytes.Buffer)) *Machine {
		var snapshot bytes.Buffer
		write(&snapshot)
		m := New(0, 1)
		rig.Is(t, base.NewReplica(Format, m).Restore(&snapshot), nil)
		return m
	}
	capture := func() func(*bytes.Buffer) {
		write := rig.Must(base.NewReplica(Format, p.shards[0]).Capture())(t)
		return func(to *bytes.Buffer) { rig.Is(t, write(to), nil) }
	}
	for round := range 10 {
		captured, digest := capture(), p.shards[0].Digest()
		for range random.IntN(latestReceipts) {
			window := time.Duration(1+random.IntN(300)) * time.Second
			p.write(len(ends), window)
			ends = append(ends, p.now.Add(window))
		}
		p.advance(time.Duration(random.IntN(100)) * time.Second)
		rig.Equal(t, restore(captured).Digest(), digest)
		if round%3 == 0 {
			p.shards[0] = restore(capture())
		}
		for n, end := range ends {
			if want := n >= len(ends)-latestReceipts || !end.Before(p.now); p.remembers(n) != want {
				t.Fatalf("round %d: write %d of %d is remembered: %v", round, n, len(ends), !want)
			}
		}
	}
}

func TestReceiptsMoveInBoundedSegments(t *testing.T) {
	long.Medium(t)
	const writes, limit, atOnePoint = 100_000, 1000, 20
	p := newTimedPair(t)
	p.writeRange(0, writes, time.Hour)
	for n := range 100 {
		p.apply(Step{0, &pb.Command{Write: &pb.Write{Writes: []*kvpb.Write{{Key: []byte(keyOf(n))}}}}})
	}
	if most := p.grow(limit); most < limit || most >= limit+atOnePoint {
		t.Errorf("a segment had %d receipts", most)
	}
	for n := range 100 {
		key := keyOf(n)
		rig.Equal(t, len(p.shards[shardset.Owner(shardset.Point(key), 2)].Get([]byte(key)).Entries), 1)
	}
	p.advance(time.Hour)
	for n := range writes {
		if !p.write(n, 0).Replayed {
			t.Fatal("the move has lost write", n)
		}
	}
	p.advance(time.Second)
	for n := range writes {
		if want := n >= writes-latestReceipts; p.remembers(n) != want {
			t.Fatalf("after its window, write %d is remembered: %v", n, !want)
		}
	}
}

func TestArrivingReceiptsFollowTheDestinationsRules(t *testing.T) {
	now := time.Unix(1000, 0)
	untimed, timed := newReceipts(false), newReceipts(true)
	untimed.add(pb.Receipt{Token: 1, Until: 2000, Displaced: true}, now)
	rig.Equal(t, untimed.find(0, 1), &pb.Receipt{Token: 1})
	timed.add(pb.Receipt{Token: 1}, now)
	rig.Equal(t, timed.find(0, 1), &pb.Receipt{Token: 1, Until: 1601})
}

func TestFullShardRefusesOnlyNewIdempotencyKeys(t *testing.T) {
	long.Medium(t)
	const limit = base.MaxRememberedKeys
	p := newTimedPair(t)
	p.write(0, time.Second)
	full := rig.HeapGrowth(func() { p.writeRange(1, limit, 0) })
	digest := p.shards[0].Digest()
	rig.Equal(t, p.write(limit, 0).Code, pb.Code_FULL)
	rig.Equal(t, p.write(1, 0), Outcome{Replayed: true})
	rig.Equal(t, p.shards[0].Digest(), digest)
	rig.Equal(t, p.apply(Step{0, &pb.Command{Write: &pb.Write{Writes: []*kvpb.Write{{Key: []byte("k")}}}}}).Code, pb.Code_OK)
	p.advance(2 * time.Second)
	rig.Equal(t, []pb.Code{p.write(limit, 0).Code, p.write(limit+1, 0).Code}, []pb.Code{pb.Code_OK, pb.Code_FULL})

	// A full shard still takes the receipts that move to it.
	destination := New(1, 1)
	destination.receipts = p.shards[0].receipts
	destination.adopt(&pb.Segment{}, &pb.Items{Receipts: []*pb.Receipt{{Token: 1}}}, p.now)
	rig.Equal(t, destination.receipts.len(), limit+1)

	quiet := full + rig.HeapGrowth(func() { p.advance(base.DefaultWindow + time.Second) })
	t.Logf("a receipt takes %.1f bytes in a full shard, and %.1f afterwards", float64(full)/limit, float64(quiet)/latestReceipts)
	if full > 56*limit || quiet > 56*latestReceipts {
		t.Error("want at most 56")
	}
	rig.Equal(t, p.shards[0].receipts.len(), latestReceipts)
	runtime.KeepAlive(p)
}

// BenchmarkKeyedPut applies puts to a shard that forgets a key for each new one. It remembers the 65,536 of a quiet
// shard, or ten times as many.
func BenchmarkKeyedPut(b *testing.B) {
	run := func(name string, remembered int, token func(int) uint64) {
		b.Run(name, func(b *testing.B) {
			p, n := newTimedPair(b), 0
			put := func() {
				p.advance(base.DefaultWindow / time.Duration(remembered))
				w := &pb.Write{Writes: []*kvpb.Write{{Key: []byte(keyOf(n)), Value: []byte("value")}}, Token: token(n)}
				if n++; p.apply(Step{0, &pb.Command{Write: w}}).Code != pb.Code_OK {
					b.Fatal("the put was refused")
				}
			}
			for range remembered {
				put()
			}
			b.ReportAllocs()
			for b.Loop() {
				put()
			}
		})
	}
	run("no key", latestReceipts, func(int) uint64 { return 0 })
	for _, remembered := range []int{latestReceipts, 10 * latestReceipts} {
		run(fmt.Sprint("remembered=", remembered), remembered, tokenOf)
	}
}
