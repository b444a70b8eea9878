package grouplog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

func TestBatchRoundTrip(t *testing.T) {
	t.Parallel()
	seeds(t, 200, func(t *testing.T, rng *rand.Rand) {
		list := make([]Item, rng.IntN(20)+1)
		for i := range list {
			list[i] = Item{Payload: bytes.Repeat([]byte{byte(i)}, rng.IntN(50)), void: rng.IntN(4) == 0}
		}
		session, first, attempt := rng.Uint64(), rng.Uint64N(1<<60)+1, rng.Uint32()
		b, err := DecodeBatch(EncodeBatch(nil, session, first, attempt, list))
		if err != nil {
			t.Fatal(err)
		}
		if b.Session != session || b.First != first || b.Attempt != attempt || int(b.Count) != len(list) {
			t.Fatalf("header %+v", b)
		}
		body := b.Body
		for i, it := range list {
			n := b.Length(uint32(i))
			if b.Void(uint32(i)) != it.void || (it.void && n != 0) || (!it.void && !bytes.Equal(body[:n], it.Payload)) {
				t.Fatalf("item %d: void %v, %d bytes, want %+v", i, b.Void(uint32(i)), n, it)
			}
			if count, size := b.payloadsFrom(uint32(i)); count != uint64(len(CopyPayloads(nil, &b, first+uint64(i)))) || size != uint64(len(body)) {
				t.Fatalf("from item %d on: %d payloads of %d bytes, of %+v", i, count, size, list)
			}
			if from := first + uint64(i); !slices.EqualFunc(lendPayloads(nil, &b, from), CopyPayloads(nil, &b, from), bytes.Equal) {
				t.Fatalf("from item %d on: the lent payloads differ from the copies, of %+v", i, list)
			}
			body = body[n:]
		}
		if len(body) != 0 {
			t.Fatalf("%d bytes left over", len(body))
		}
	})
}

func TestRecordRoundTrip(t *testing.T) {
	t.Parallel()
	node := nodeN(4)
	data := openRecord(t, 9, node, 5)
	StampClock(data, -3)
	kind, clock, err := EntryKind(data)
	if err != nil || kind != KindSessionOpen || clock != -3 {
		t.Fatalf("kind %d, clock %d, %v", kind, clock, err)
	}
	var m grouppb.SessionOpen
	if err := DecodeRecord(data, &m); err != nil || m.Incarnation != 5 || !bytes.Equal(m.Node, node[:]) || m.Nonce[0] != 9 {
		t.Fatalf("%+v, %v", m, err)
	}
}

// Whatever is cut off a batch, the rest is not mistaken for one.
func TestTruncatedBatch(t *testing.T) {
	t.Parallel()
	data := EncodeBatch(nil, 1, 1, 0, items("one", "", "three"))
	for n := 1; n < len(data); n++ {
		if _, err := DecodeBatch(data[:n]); !errors.Is(err, ErrMalformedEntry) {
			t.Fatalf("first %d bytes of %d: %v", n, len(data), err)
		}
	}
	if _, err := DecodeBatch(append(bytes.Clone(data), 0)); !errors.Is(err, ErrMalformedEntry) {
		t.Fatalf("one byte too many: %v", err)
	}
}

// A header may claim anything; nothing is allocated on its word.
func TestHostileBatchHeader(t *testing.T) { // not parallel: it counts allocations
	patch := func(f func(data []byte)) []byte {
		data := EncodeBatch(nil, 1, 1, 0, items("a", "b"))
		f(data)
		return data
	}
	le := binary.LittleEndian
	for name, data := range map[string][]byte{
		"no numbers":               patch(func(d []byte) { le.PutUint32(d[28:], 0) }),
		"count beyond the entry":   patch(func(d []byte) { le.PutUint32(d[28:], math.MaxUint32) }),
		"count × 4 overflows":      patch(func(d []byte) { le.PutUint32(d[28:], 1<<30) }),
		"one number too many":      patch(func(d []byte) { le.PutUint32(d[28:], 3) }),
		"number 0":                 patch(func(d []byte) { le.PutUint64(d[20:], 0) }),
		"numbers overflow":         patch(func(d []byte) { le.PutUint64(d[20:], math.MaxUint64) }),
		"length beyond the entry":  patch(func(d []byte) { le.PutUint32(d[36:], math.MaxUint32&^voidBit) }),
		"lengths overflow 32 bits": patch(func(d []byte) { le.PutUint32(d[36:], 1<<31-1); le.PutUint32(d[40:], 1<<31-1) }),
		"length too short":         patch(func(d []byte) { le.PutUint32(d[36:], 0) }),
		"a void with bytes":        patch(func(d []byte) { le.PutUint32(d[36:], voidBit|1) }),
	} {
		var err error
		allocs := testing.AllocsPerRun(10, func() { _, err = DecodeBatch(data) })
		if !errors.Is(err, ErrMalformedEntry) {
			t.Errorf("%s: %v", name, err)
		}
		if allocs > 10 { // of the error alone
			t.Errorf("%s: %v allocations", name, allocs)
		}
	}
}

func TestEntryHeader(t *testing.T) {
	t.Parallel()
	good := record(t, KindDeleted, &grouppb.Deleted{})
	with := func(at int, b byte) []byte { d := bytes.Clone(good); d[at] = b; return d }
	for _, c := range []struct {
		name string
		data []byte
		want error
	}{
		{"good", good, nil},
		{"raft's own", nil, nil},
		{"raft's own, not nil", []byte{}, nil},
		{"shorter than the header", good[:fixedHeaderSize-1], ErrMalformedEntry},
		{"version 0", with(0, 0), ErrMalformedEntry},
		{"newer version", with(0, EntryVersion+1), ErrNewerFormat},
		{"newest version", with(0, 255), ErrNewerFormat},
		{"kind 0 with data", with(1, 0), ErrMalformedEntry},
		{"newer kind", with(1, byte(lastKind)+1), ErrNewerFormat},
		{"newest kind", with(1, 255), ErrNewerFormat},
		{"reserved bytes are for later", with(2, 1), nil},
	} {
		_, _, err := EntryKind(c.data)
		if !errors.Is(err, c.want) || (c.want == nil && err != nil) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
		// What the state cannot read, it does not step over.
		s := newTestState()
		before := encoded(t, s)
		_, err = s.Apply(newMemLog().add(c.data))
		if !errors.Is(err, c.want) || (c.want == nil && err != nil) {
			t.Errorf("apply of %s: %v, want %v", c.name, err, c.want)
		}
		if err != nil && encoded(t, s) != before {
			t.Errorf("apply of %s: refused, but changed the state", c.name)
		}
	}
}

func TestStampClock(t *testing.T) {
	t.Parallel()
	data := EncodeBatch(nil, 1, 2, 3, items("x"))
	want := bytes.Clone(data)
	StampClock(data, 0x0102030405060708)
	copy(want[4:], []byte{8, 7, 6, 5, 4, 3, 2, 1})
	if !bytes.Equal(data, want) {
		t.Fatalf("stamped %x, want %x", data, want)
	}
	StampClock(nil, 1) // raft's own entries have no room for it
	StampClock(make([]byte, fixedHeaderSize-1), 1)
}

// FuzzEntry feeds arbitrary bytes to the codec: it must not panic, the check
// at the leader's door must agree with apply, and what is delivered must be
// inside the entry.
func FuzzEntry(f *testing.F) {
	node := nodeN(3)
	f.Add([]byte{})
	f.Add(EncodeBatch(nil, 1, 1, 0, items("a", "", "ccc")))
	f.Add(EncodeBatch(nil, 1, 1, 7, []Item{{void: true}, {Payload: []byte("x")}}))
	f.Add(openRecord(f, 1, node, 2))
	f.Add(record(f, KindSessionExpire, &grouppb.SessionExpire{Session: 1, Last: 4}))
	f.Add(record(f, KindBase, &grouppb.Base{Session: 1, Data: []byte("base")}))
	f.Add(record(f, KindSnapshotRequest, &grouppb.SnapshotRequest{Session: 1}))
	f.Add(record(f, KindSnapshotAnnounce, &grouppb.SnapshotAnnounce{Ref: EncodeRef(SnapshotRef{Index: 1}), Node: node[:]}))
	f.Add(record(f, KindReplicaIntent, &grouppb.ReplicaIntent{Nonce: nonceOf(1), Node: node[:]}))
	f.Fuzz(func(t *testing.T, data []byte) {
		log := newMemLog()
		c := &Cursor{State: newTestState(), Session: 1}
		log.add(openRecord(t, 1, node, 1))
		log.add(data)
		if _, _, err := c.Next(reader{log: log}, 2); err != nil {
			t.Fatal(err)
		}
		d, ok, err := c.Next(reader{log: log}, 2)
		if check := CheckEntry(data); len(data) > 0 && (check == nil) != (err == nil) {
			t.Fatalf("the check says %v, apply says %v", check, err)
		}
		if err != nil {
			if !errors.Is(err, ErrMalformedEntry) && !errors.Is(err, ErrNewerFormat) {
				t.Fatalf("an error without a type: %v", err)
			}
			if ok || c.State.Index != 1 {
				t.Fatalf("stepped over what it cannot read, to %d", c.State.Index)
			}
			return
		}
		total := 0
		for _, p := range d.Payloads {
			if p == nil {
				t.Fatal("a payload is nil")
			}
			total += len(p)
		}
		if total > len(data) {
			t.Fatalf("%d bytes delivered out of an entry of %d", total, len(data))
		}
	})
}
