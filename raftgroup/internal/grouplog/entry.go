package grouplog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/crypt"
)

// The data of every entry that CopyCat proposes begins with a fixed header,
// little-endian:
//
//	0  u8   format version
//	1  u8   kind
//	2  u16  flags: flagVerified, flagSealed and flagTyped
//	4  i64  leader's clock, Unix nanoseconds, stamped by the leader at append
//
// A batch continues:
//
//	12 u64  session
//	20 u64  first number
//	28 u32  count
//	32 u32  attempt
//	36      count × u32: length of the payload; the top bit marks a void number
//	        the payloads, back to back
//
// The lengths stand in front of the payloads, so that a detached replica
// decides what counts without touching a payload. Other kinds carry a protobuf
// message after the fixed header. An entry without data is raft's own.
const (
	EntryVersion    = 1
	fixedHeaderSize = 12
	batchHeaderSize = 36
	voidBit         = uint32(1) << 31
)

// Kind says what an entry of the log means.
type Kind uint8

// The kinds of entries. Their numbers are part of the log's format.
const (
	KindNone             Kind = 0 // raft's own empty entry
	KindBatch            Kind = 1
	KindSessionOpen      Kind = 2
	KindSessionClose     Kind = 3
	KindSessionExpire    Kind = 4
	KindBase             Kind = 5
	KindSnapshotRequest  Kind = 6
	KindSnapshotAnnounce Kind = 7
	KindReplicaIntent    Kind = 8
	KindIntentAbandon    Kind = 9
	KindDeleted          Kind = 10
	KindOptions          Kind = 11
	KindRebuilt          Kind = 12
	KindFeatureLevel     Kind = 13
	KindTick             Kind = 14
	KindDigest           Kind = 15
	KindEpoch            Kind = 16
	KindKey              Kind = 17
	KindKeyRelease       Kind = 18

	lastKind = KindKeyRelease
)

// Errors of the entry format.
var (
	// ErrMalformedEntry says that an entry is not what its header claims.
	ErrMalformedEntry = errors.New("malformed log entry")
	// ErrNewerFormat says that a record was written by a newer version of
	// CopyCat than this one can read.
	ErrNewerFormat = errors.New("written by a newer version of CopyCat")
)

// Item is one numbered proposal as it goes into a batch.
type Item struct {
	Payload []byte
	void    bool
}

// Batch is a decoded view of a batch entry. It aliases the entry's data.
type Batch struct {
	Session uint64
	First   uint64
	Count   uint32
	Attempt uint32
	voids   uint32 // so many of its numbers are void
	lengths []byte // count × u32
	Body    []byte
	sealed  []byte // Body and the trailer after it; nil unless it is encrypted
}

// EncodeBatch lays the items out as one entry, in buf if that has the room: the
// only copy of the payloads that the proposer makes.
func EncodeBatch(buf []byte, session, first uint64, attempt uint32, items []Item) []byte {
	size := batchHeaderSize + 4*len(items)
	for i := range items {
		if !items[i].void {
			size += len(items[i].Payload)
		}
	}
	data := buf[:0]
	if cap(data) < size {
		data = make([]byte, 0, size)
	}
	data = append(data, EntryVersion, byte(KindBatch), 0, 0)
	data = binary.LittleEndian.AppendUint64(data, 0) // the leader's clock
	data = binary.LittleEndian.AppendUint64(data, session)
	data = binary.LittleEndian.AppendUint64(data, first)
	data = binary.LittleEndian.AppendUint32(data, uint32(len(items)))
	data = binary.LittleEndian.AppendUint32(data, attempt)
	for i := range items {
		length := voidBit
		if !items[i].void {
			length = uint32(len(items[i].Payload))
		}
		data = binary.LittleEndian.AppendUint32(data, length)
	}
	for i := range items {
		if !items[i].void {
			data = append(data, items[i].Payload...)
		}
	}
	return data
}

// Record is the body of an entry of any kind but a batch: a message that gogo/protobuf
// has generated.
type Record interface {
	Size() int
	MarshalToSizedBuffer([]byte) (int, error)
	Unmarshal([]byte) error
}

// Marshal encodes a message after a header.
func Marshal(m Record, header ...byte) []byte {
	data := make([]byte, len(header)+m.Size())
	copy(data, header)
	_, _ = m.MarshalToSizedBuffer(data[len(header):]) // only required fields and custom types can fail, and we have neither
	return data
}

// EncodeRecord lays out an entry of any other kind.
func EncodeRecord(kind Kind, body Record) []byte {
	header := [fixedHeaderSize]byte{EntryVersion, byte(kind)}
	return Marshal(body, header[:]...)
}

// StampClock writes the leader's clock into an entry that is about to be appended.
func StampClock(data []byte, clock int64) {
	if len(data) >= fixedHeaderSize {
		data[2] &^= flagVerified
		binary.LittleEndian.PutUint64(data[4:], uint64(clock))
	}
}

// EntryKind reads and checks the fixed header.
func EntryKind(data []byte) (kind Kind, clock int64, err error) {
	if len(data) == 0 {
		return KindNone, 0, nil
	}
	if len(data) < fixedHeaderSize {
		return 0, 0, fmt.Errorf("%w: %d bytes, shorter than the header", ErrMalformedEntry, len(data))
	}
	if data[0] > EntryVersion {
		return 0, 0, fmt.Errorf("%w: log entry of format %d, this one reads up to %d", ErrNewerFormat, data[0], EntryVersion)
	}
	if data[0] == 0 || data[1] == 0 {
		return 0, 0, fmt.Errorf("%w: version %d, kind %d", ErrMalformedEntry, data[0], data[1])
	}
	if data[1] > byte(lastKind) {
		return 0, 0, fmt.Errorf("%w: log entry of kind %d", ErrNewerFormat, data[1])
	}
	return Kind(data[1]), int64(binary.LittleEndian.Uint64(data[4:])), nil
}

// DecodeBatch checks a batch entry's layout. It reads the lengths, not the payloads.
func DecodeBatch(data []byte) (Batch, error) {
	if len(data) < batchHeaderSize {
		return Batch{}, fmt.Errorf("%w: batch of %d bytes", ErrMalformedEntry, len(data))
	}
	b := Batch{
		Session: binary.LittleEndian.Uint64(data[12:]),
		First:   binary.LittleEndian.Uint64(data[20:]),
		Count:   binary.LittleEndian.Uint32(data[28:]),
		Attempt: binary.LittleEndian.Uint32(data[32:]),
	}
	rest := data[batchHeaderSize:]
	if b.Count == 0 || b.First == 0 || uint64(b.Count)*4 > uint64(len(rest)) || b.First+uint64(b.Count) < b.First {
		return Batch{}, fmt.Errorf("%w: batch of %d numbers from %d in %d bytes", ErrMalformedEntry, b.Count, b.First, len(data))
	}
	b.lengths, b.Body = rest[:4*b.Count], rest[4*b.Count:]
	if data[2]&flagSealed != 0 && len(b.Body) >= crypt.TrailerBytes {
		b.sealed, b.Body = b.Body, b.Body[:len(b.Body)-crypt.TrailerBytes]
	}
	var total uint64
	for lengths := b.lengths; len(lengths) >= 4; lengths = lengths[4:] {
		switch length := binary.LittleEndian.Uint32(lengths); {
		case length < voidBit:
			total += uint64(length)
		case length == voidBit:
			b.voids++
		default:
			number := b.First + uint64(len(b.lengths)-len(lengths))/4
			return Batch{}, fmt.Errorf("%w: number %d is void and has %d bytes", ErrMalformedEntry, number, length&^voidBit)
		}
	}
	if total != uint64(len(b.Body)) {
		return Batch{}, fmt.Errorf("%w: batch lengths sum up to %d, body has %d bytes", ErrMalformedEntry, total, len(b.Body))
	}
	return b, nil
}

// Length returns the size of payload i; a void one has none.
func (b *Batch) Length(i uint32) uint32 {
	return binary.LittleEndian.Uint32(b.lengths[4*i:]) &^ voidBit
}

// Void reports whether number i was given up: it has no payload.
func (b *Batch) Void(i uint32) bool {
	return binary.LittleEndian.Uint32(b.lengths[4*i:])&voidBit != 0
}

// payloadsFrom counts the payloads from number i on, and their bytes. It takes no longer than
// to skip the others: nearly every batch counts from its first number.
func (b *Batch) payloadsFrom(i uint32) (n, bytes uint64) {
	n, bytes = uint64(b.Count-b.voids), uint64(len(b.Body))
	for skipped := range i {
		if !b.Void(skipped) {
			n, bytes = n-1, bytes-uint64(b.Length(skipped))
		}
	}
	return n, bytes
}

// DecodeRecord reads the protobuf message behind the fixed header.
func DecodeRecord(data []byte, into Record) error {
	if err := into.Unmarshal(data[fixedHeaderSize:]); err != nil {
		return fmt.Errorf("%w: kind %d: %w", ErrMalformedEntry, data[1], err)
	}
	return nil
}

// CheckEntry tells whether every replica could apply an entry. A leader asks
// before it lets a forwarded one into the log: once there, what nobody can
// read would stop the whole group.
func CheckEntry(data []byte) error {
	kind, _, err := EntryKind(data)
	switch {
	case err != nil:
		return err
	case kind == KindNone:
		return fmt.Errorf("%w: empty", ErrMalformedEntry)
	case kind == KindRebuilt:
		return fmt.Errorf("%w: nobody proposes that a group was rebuilt", ErrMalformedEntry)
	case kind == KindBatch:
		_, err = DecodeBatch(data)
		return err
	}
	// What apply refuses does not depend on the state, so an empty one will do.
	return NewState(id.Group{}, nil, Options{}).applyNormal(data, &Outcome{})
}

// slab is how many payload bytes share one allocation: few allocations for
// small payloads, and a consumer that keeps one payload keeps at most that
// much alive. Of this size, Go's allocator takes four from the heap at a time; of 16 KiB, one.
const slab = 14 << 10

// lendPayloads is CopyPayloads without the copy.
func lendPayloads(out [][]byte, b *Batch, from uint64) [][]byte {
	body := b.Body
	for i := range b.Count {
		size := b.Length(i)
		if uint64(i) >= from-b.First && !b.Void(i) {
			out = append(out, body[:size:size])
		}
		body = body[size:]
	}
	return out
}

// CopyPayloads copies out the payloads that count and appends them to out, since the
// log's bytes are shared and the consumer's slices are its own. Voids are left out.
func CopyPayloads(out [][]byte, b *Batch, from uint64) [][]byte {
	out = slices.Grow(out, int(b.Count-uint32(from-b.First)))
	body := b.Body
	for i := uint32(0); i < uint32(from-b.First); i++ {
		body = body[b.Length(i):]
	}
	for i := uint32(from - b.First); i < b.Count; {
		// The next payloads lie one behind the other: as many as fit are copied
		// as one. A void one takes no room.
		end, n := i, 0
		for ; end < b.Count; end++ {
			size := int(b.Length(end))
			if n > 0 && n+size > slab {
				break
			}
			n += size
		}
		src := body[:n]
		body = body[n:]
		room := make([]byte, len(src)) // of no bytes it is not nil, and an empty payload is not either
		copy(room, src)
		for ; i < end; i++ {
			size := int(b.Length(i))
			if !b.Void(i) {
				out = append(out, room[:size:size])
			}
			room = room[size:]
		}
	}
	return out
}
