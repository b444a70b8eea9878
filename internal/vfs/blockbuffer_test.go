package vfs

import (
	"bytes"
	"testing"
	"unsafe"
)

// Buffers are aligned, large enough and nobody else's, also when more are wanted than
// there are of huge pages, and when they are used again.
func TestBlockBuffers(t *testing.T) {
	t.Parallel()
	for _, size := range []int{DirectBlock, hugeFrom, directMost, hugeFrom + DirectBlock} {
		var taken []*blockBuffer
		for i := range maxHugeBuffers + 2 {
			b := takeBlockBuffer(size)
			if at := uintptr(unsafe.Pointer(&b.bytes[0])); at%DirectBlock != 0 || len(b.bytes) < size {
				t.Fatalf("for %d bytes: %d at %#x", size, len(b.bytes), at)
			}
			copy(b.bytes, bytes.Repeat([]byte{byte(i)}, size))
			taken = append(taken, b)
		}
		huge := 0
		for i, b := range taken {
			if bytes.Count(b.bytes[:size], []byte{byte(i)}) != size {
				t.Errorf("buffer %d of %d bytes is shared", i, size)
			}
			if b.huge {
				huge++
			}
			b.release()
		}
		if huge > maxHugeBuffers || huge > 0 && size < hugeFrom {
			t.Errorf("%d buffers of huge pages for writes of %d bytes", huge, size)
		}
	}
}
