package vfs

import (
	"errors"
	"sync"
	"unsafe"
)

// A blockBuffer is memory that begins at a multiple of DirectBlock: the disk reads a
// write past the page cache from there.
//
// The kernel pins each of its pages, and gives the disk one segment for each run of them that
// is contiguous in physical memory. In Go's heap that is one for every 4 KiB; a huge page is a
// single one. Three files side by side took 1.3 times as many synced writes of 36 KiB from huge pages.
type blockBuffer struct {
	bytes []byte
	huge  bool // of hugeBuffers
}

const (
	// hugeFrom is the size from which a write is worth a huge page, which is resident as a whole.
	hugeFrom = 4 * DirectBlock
	// maxHugeBuffers bounds those of the process. It makes as many as are in use at
	// a time: two for each log at most, and one for each uncached read.
	maxHugeBuffers = 8
)

// hugeBuffers have directMost bytes each, outside of Go's heap, and are kept for as long as the
// process lives: the kernel may have to compact memory to find a huge page.
var hugeBuffers struct {
	mu   sync.Mutex
	idle []*blockBuffer
	made int // or refused
}

// heapBuffers are for all files, since few are written at a time.
var heapBuffers sync.Pool

// takeBlockBuffer returns a buffer of at least n bytes, n being directMost at most.
func takeBlockBuffer(n int) *blockBuffer {
	if n >= hugeFrom {
		if b := takeHugeBuffer(); b != nil {
			return b
		}
	}
	if b, ok := heapBuffers.Get().(*blockBuffer); ok && len(b.bytes) >= n {
		return b
	}
	size := hugeFrom
	for size < n {
		size *= 2
	}
	return &blockBuffer{bytes: alignUp(make([]byte, size+DirectBlock), DirectBlock)[:size]}
}

// takeHugeBuffer returns nil if there is none to be had.
func takeHugeBuffer() *blockBuffer {
	all := &hugeBuffers
	all.mu.Lock()
	defer all.mu.Unlock()
	if n := len(all.idle); n > 0 {
		b := all.idle[n-1]
		all.idle = all.idle[:n-1]
		return b
	}
	if all.made == maxHugeBuffers {
		return nil
	}
	all.made++
	bytes, err := mapHugePages(directMost)
	if err != nil {
		return nil // the heap is as good, but for speed
	}
	return &blockBuffer{bytes: bytes, huge: true}
}

// errUnderWay says that nobody knows whether the kernel is through with a request, and with its memory.
var errUnderWay = errors.New("request may be under way still")

// releaseAfter gives back the buffer of a request that has come to err, unless the kernel may still use it.
func (b *blockBuffer) releaseAfter(err error) {
	if !errors.Is(err, errUnderWay) {
		b.release()
	}
}

// release gives back a buffer that the kernel does not use any more.
func (b *blockBuffer) release() {
	if !b.huge {
		heapBuffers.Put(b)
		return
	}
	all := &hugeBuffers
	all.mu.Lock()
	defer all.mu.Unlock()
	all.idle = append(all.idle, b)
}

// alignUp cuts off the beginning of b, up to an address that is a multiple of a power of two.
func alignUp(b []byte, multiple uintptr) []byte {
	return b[-uintptr(unsafe.Pointer(unsafe.SliceData(b)))%multiple:]
}
