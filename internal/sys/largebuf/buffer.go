package largebuf

import (
	"sync/atomic"
	"unsafe"
)

// MinBytes is the size from which sharing a buffer costs less than copying it and computing its checksum again.
const MinBytes = 16 << 10

// Buffer is memory with its checksums and a count of its users. Its creator fills it, and is its first user.
// Once it is shared, nobody may change it, and it is safe for concurrent use. A nil Buffer holds nothing.
type Buffer struct {
	bytes []byte
	sums  prefixSums
	users atomic.Int64

	pool   *Pool // nil: the memory is never reused
	memory *memory
}

// Adopt returns a buffer for bytes that never change, and computes their checksums. It is never reused.
func Adopt(bytes []byte) *Buffer {
	b := &Buffer{bytes: bytes}
	b.Filled(bytes)
	return b
}

// Bytes returns all of the buffer.
func (b *Buffer) Bytes() []byte { return b.bytes }

// Holds reports whether part is a slice of the buffer, and is not empty.
func (b *Buffer) Holds(part []byte) bool {
	_, holds := b.offsetOf(part)
	return holds
}

// offsetOf is exact, because no other allocation can have an address within memory that b refers to.
func (b *Buffer) offsetOf(part []byte) (offset int, holds bool) {
	if b == nil || len(part) == 0 || len(part) > len(b.bytes) {
		return 0, false
	}
	distance := uintptr(unsafe.Pointer(&part[0])) - uintptr(unsafe.Pointer(&b.bytes[0]))
	return int(distance), distance <= uintptr(len(b.bytes)-len(part))
}

// IsPooled reports whether the buffer's last release would lead to its reuse.
func (b *Buffer) IsPooled() bool { return b != nil && b.pool != nil }

// Retain adds a user. Only a user may call it.
func (b *Buffer) Retain() { b.users.Add(1) }

// Keep adds a user that never releases the buffer, so that its bytes stay valid for as long as anybody refers to them.
func (b *Buffer) Keep() { b.Retain() }

// Release removes a user, who must not read the bytes afterwards.
func (b *Buffer) Release() {
	if b.IsPooled() && b.users.Add(-1) == 0 {
		b.pool.put(b)
	}
}

// Set lists buffers. Its owner says whether it counts as their user.
type Set []*Buffer

// Find returns the buffer that holds part, or nil.
func (s Set) Find(part []byte) *Buffer {
	for _, b := range s {
		if b.Holds(part) {
			return b
		}
	}
	return nil
}

// Retain adds a buffer, and becomes one of its users.
func (s *Set) Retain(b *Buffer) {
	if n := len(*s); n == 0 || (*s)[n-1] != b { // consecutive entries often share one
		b.Retain()
		*s = append(*s, b)
	}
}

// Release releases the buffers that were retained, and empties the set.
func (s *Set) Release() {
	for _, b := range *s {
		b.Release()
	}
	clear(*s)
	*s = (*s)[:0]
}
