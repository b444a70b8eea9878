package vfs

import (
	"sync"
	"unsafe"
)

// A blockBuffer is memory that begins at a multiple of DirectBlock: the disk reads a
// write past the page cache from there.
type blockBuffer struct{ bytes []byte }

// blockBuffers are for all files, since few are written at a time.
var blockBuffers sync.Pool

// takeBlockBuffer returns a buffer of at least n bytes, n being directMost at most.
func takeBlockBuffer(n int) *blockBuffer {
	if b, ok := blockBuffers.Get().(*blockBuffer); ok && len(b.bytes) >= n {
		return b
	}
	size := 4 * DirectBlock
	for size < n {
		size *= 2
	}
	return &blockBuffer{bytes: alignUp(make([]byte, size+DirectBlock), DirectBlock)[:size]}
}

func (b *blockBuffer) release() { blockBuffers.Put(b) }

// alignUp cuts off the beginning of b, up to an address that is a multiple of a power of two.
func alignUp(b []byte, multiple uintptr) []byte {
	return b[-uintptr(unsafe.Pointer(unsafe.SliceData(b)))%multiple:]
}
