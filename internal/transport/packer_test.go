package transport

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"pgregory.net/rapid"
)

// unpack reads all frames in b and returns the messages in the order in which
// a receiver would hand them out.
func unpack(t rapid.TB, b []byte, large *assembler) []Message {
	t.Helper()
	r := frameReader{r: bufio.NewReader(bytes.NewReader(b)), max: 1 << 20}
	var all []Message
	for {
		r.room, r.roomOf = large.room()
		f, err := r.next()
		if err != nil {
			return all
		}
		var m Message
		whole := false
		switch f.kind {
		case frameMessages:
			all, err = decodeMessages(f.body, all)
		case framePiece:
			err = large.first(f.body, f.buffer)
		case framePieceMore:
			if m, whole, err = large.more(f.body); whole {
				all = append(all, m)
			}
		default:
			err = fmt.Errorf("frame of type %d", f.kind)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Whatever is pushed comes out once, each group's messages in order, and no
// write is larger than promised.
func TestPackerKeepsOrder(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		const piece = 256
		p := packer{piece: piece, compress: rapid.Bool().Draw(t, "compress")}
		q := sendQueue{limit: 1 << 20}
		large := assembler{max: 1 << 20}
		next := map[byte]uint64{} // by group: the number sent next
		want := map[byte]uint64{} // and the one due next
		sent, got := 0, 0
		drain := func() bool {
			if !p.take(&q) {
				return false
			}
			b := p.pack(nil)
			if len(b) == 0 {
				// Everything taken was put behind a large one: that cannot be,
				// since the large one itself moves on.
				t.Fatal("packed nothing")
			}
			if len(b) > 5*piece+4*frameHeader+200 {
				t.Fatalf("one write of %d bytes", len(b))
			}
			for _, m := range unpack(t, b, &large) {
				k := m.Group.Structure[15]
				if n := binary.LittleEndian.Uint64(m.Payload); n != want[k] {
					t.Fatalf("group %d: got %d, want %d", k, n, want[k])
				}
				for i, b := range m.Payload[8:] {
					if b != byte(want[k])+byte(i) {
						t.Fatalf("group %d: message %d of %d bytes changed at %d", k, want[k], len(m.Payload), 8+i)
					}
				}
				want[k]++
				got++
			}
			return true
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			if rapid.IntRange(0, 2).Draw(t, "step") == 0 {
				drain()
				continue
			}
			m := Message{Group: groupID(byte(rapid.IntRange(1, 3).Draw(t, "group"))), From: 1, To: 2}
			size := rapid.SampledFrom([]int{8, 9, 100, piece}).Draw(t, "size")
			size *= rapid.SampledFrom([]int{1, 1, 3, 9}).Draw(t, "times")
			k := m.Group.Structure[15]
			m.Payload = make([]byte, size)
			binary.LittleEndian.PutUint64(m.Payload, next[k])
			for i := range m.Payload[8:] {
				m.Payload[8+i] = byte(next[k]) + byte(i)
			}
			for cut := rapid.IntRange(8, size).Draw(t, "cut"); cut < len(m.Payload); cut = 8 + (cut-8)/2 {
				m.Parts = append([][]byte{m.Payload[cut:]}, m.Parts...)
				m.Payload = m.Payload[:cut]
				if len(m.Parts) == 3 {
					break
				}
			}
			if !q.push(m) {
				t.Fatal("full")
			}
			next[k]++
			sent++
		}
		for drain() {
		}
		if got != sent || q.bytes != 0 {
			t.Fatalf("%d sent, %d came, %d bytes still counted", sent, got, q.bytes)
		}
	})
}

// A message that comes while a large one is under way goes into the very next
// write, unless it is of the same group: then it waits.
func TestOthersPassLarge(t *testing.T) {
	t.Parallel()
	p := packer{piece: 1 << 10}
	q := sendQueue{limit: 1 << 20}
	big := assembler{max: 1 << 20}
	q.push(Message{Group: groupID(1), Payload: make([]byte, 10<<10)})
	p.take(&q)
	if ms := unpack(t, p.pack(nil), &big); len(ms) != 0 {
		t.Fatalf("a first piece brought %d messages", len(ms))
	}
	q.push(Message{Group: groupID(1), Payload: []byte("same group")})
	q.push(Message{Group: groupID(2), Payload: []byte("other group")})
	p.take(&q)
	ms := unpack(t, p.pack(nil), &big)
	if len(ms) != 1 || string(ms[0].Payload) != "other group" {
		t.Fatalf("got %v", ms)
	}
	var rest []Message
	for p.take(&q) {
		rest = append(rest, unpack(t, p.pack(nil), &big)...)
	}
	if len(rest) != 2 || len(rest[0].Payload) != 10<<10 || string(rest[1].Payload) != "same group" {
		t.Fatalf("got %d messages", len(rest))
	}
}

func TestQueueBounds(t *testing.T) {
	t.Parallel()
	q := sendQueue{limit: 1000}
	m := Message{Payload: make([]byte, 500-messageOverhead)}
	for i, want := range []bool{true, true, false} {
		if q.push(m) != want {
			t.Fatalf("message %d of 500 bytes into 1000: not %v", i, want)
		}
	}
	var p packer
	p.piece = 1 << 10
	for p.take(&q) {
		p.pack(nil)
	}
	large := Message{Payload: make([]byte, 2000)}
	if !q.push(large) || q.push(m) || q.clear() != 1 {
		t.Fatal("what was packed makes room, and one message always fits")
	}
}

// TestPatientMessagesGetTheirShare: also where others keep more than that in the queue, again and again.
func TestPatientMessagesGetTheirShare(t *testing.T) {
	t.Parallel()
	q, p := sendQueue{limit: 8 << 10, all: new(atomic.Int64)}, packer{piece: 8 << 10}
	patient, other := Message{Payload: make([]byte, 1<<10), Patient: true}, Message{Payload: make([]byte, 4<<10)}
	for round := range 3 {
		if !q.push(other) || !q.push(patient) || q.push(patient) {
			t.Fatalf("round %d: %d messages of %d bytes wait", round, len(q.list), q.bytes)
		}
		for p.take(&q) {
			p.pack(nil)
		}
	}
}

// TestLargePatientMessageGetsItsTurn: small ones never leave all of their share free.
func TestLargePatientMessageGetsItsTurn(t *testing.T) {
	t.Parallel()
	q := sendQueue{limit: 8 << 10, all: new(atomic.Int64)}
	if !q.push(Message{Payload: make([]byte, 100), Patient: true}) || !q.push(Message{Payload: make([]byte, 1<<10), Patient: true}) {
		t.Errorf("%d messages of %d bytes wait", len(q.list), q.bytes)
	}
}

// TestPatientMessagesLeaveRoom: those that can wait take an eighth of the queue, and one always fits.
func TestPatientMessagesLeaveRoom(t *testing.T) {
	t.Parallel()
	q := sendQueue{limit: 8 << 10, all: new(atomic.Int64)}
	patient, other := Message{Payload: make([]byte, 1<<10), Patient: true}, Message{Payload: make([]byte, 6<<10)}
	if !q.push(patient) || q.push(patient) || !q.push(other) || q.push(other) {
		t.Errorf("%d messages of %d bytes wait", len(q.list), q.bytes)
	}
	q.clear()
	patient.Payload = other.Payload
	if !q.push(patient) {
		t.Error("a large one does not fit into an empty queue")
	}
}

// TestPatientMessagesToManyNodes: what waits for all of them is bounded, each gets something, and the room comes back.
func TestPatientMessagesToManyNodes(t *testing.T) {
	t.Parallel()
	const limit, size = 1 << 20, 1 << 10
	var all atomic.Int64
	queues := make([]sendQueue, 200)
	for i := range queues {
		q := &queues[i]
		*q = sendQueue{limit: limit, all: &all}
		for q.push(Message{Payload: make([]byte, size), Patient: true}) {
		}
		if len(q.list) == 0 || !q.push(Message{Payload: make([]byte, size)}) {
			t.Fatalf("node %d: %d messages", i, len(q.list))
		}
	}
	if most := patientQueues*limit + len(queues)*2*size; all.Load() > int64(most) {
		t.Errorf("%d bytes wait, want %d at most", all.Load(), most)
	}
	for i := range queues {
		if q, p := &queues[i], (packer{piece: limit}); i%2 == 0 {
			q.clear()
		} else {
			for p.take(q) {
				p.pack(nil)
			}
		}
	}
	if all.Load() != 0 {
		t.Errorf("%d bytes are counted, and none waits", all.Load())
	}
}

// TestPatientGroupsTakeTurns: one group is behind for good, and is always the first to find room.
func TestPatientGroupsTakeTurns(t *testing.T) {
	t.Parallel()
	const limit, size = 1 << 20, 4 << 10
	q, p := sendQueue{limit: limit, all: new(atomic.Int64)}, packer{piece: 2 * size}
	var taken [2]int
	for range 1000 {
		for i := range taken {
			for q.push(Message{Group: id.Group{Structure: id.Structure{byte(i)}}, Payload: make([]byte, size), Patient: true}) {
				taken[i]++
			}
		}
		if q.patient > limit/8+2*size {
			t.Fatalf("%d bytes wait", q.patient)
		}
		p.take(&q)
		p.pack(nil)
		p.settle(&q)
	}
	if taken[1] < taken[0]*3/4 {
		t.Errorf("the groups got %v messages through", taken)
	}
	for p.take(&q) {
		p.pack(nil)
	}
	if len(q.byGroup) > 0 {
		t.Errorf("nothing waits, and there is %v", q.byGroup)
	}
}

// A message of a change of 1 MiB and its headers is received into its final memory, and a larger one allocates
// less than twice its size.
func TestLargeMessageIsReceivedInPlace(t *testing.T) {
	t.Parallel()
	for size, most := range map[int]int{1<<20 + 200: 1<<20 + 200, 4<<20 + 200: 8 << 20} {
		payload := bytes.Repeat([]byte("0123456789a"), size/11+1)[:size]
		p := packer{piece: 256 << 10, queue: fifo{list: []Message{{Group: groupID(1), Payload: payload}}}}
		var wire []byte
		for p.loaded() {
			wire = p.pack(wire)
		}
		r := frameReader{r: bufio.NewReader(bytes.NewReader(wire)), max: 1 << 20}
		large := assembler{max: 8 << 20}
		f, err := r.next()
		if err != nil || large.first(f.body, f.buffer) != nil {
			t.Fatalf("first piece: %v", err)
		}
		var got Message
		allocated := cap(large.buf)
		for whole := false; !whole; {
			r.room, r.roomOf = large.room()
			if f, err = r.next(); err != nil {
				t.Fatal(err)
			}
			fits := len(f.body) <= len(r.room)
			if fits && &f.body[0] != &r.room[0] {
				t.Fatalf("%d bytes: a piece that fits was read elsewhere", size)
			}
			if got, whole, err = large.more(f.body); err != nil {
				t.Fatal(err)
			}
			if !fits {
				allocated += max(cap(large.buf), cap(got.Payload))
			}
		}
		if !bytes.Equal(got.Payload, payload) || allocated > most {
			t.Errorf("%d bytes: unchanged %t, %d bytes allocated, want at most %d", size, bytes.Equal(got.Payload, payload), allocated, most)
		}
	}
}
