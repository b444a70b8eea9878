package vfs

import (
	"io"
	"os"
	"strconv"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sys/unix"
)

// uncachedFrom is the size below which a read gains more by what the kernel reads ahead.
const uncachedFrom = 128 << 10

// uncachedReads bounds the direct reads in flight, and so their buffers. Further reads use the page cache.
var uncachedReads = semaphore.NewWeighted(4)

type uncachedReader struct{ file *os.File }

var _ cacheBypasser = (*osFile)(nil)

func (f *osFile) uncached() io.ReaderAt { return uncachedReader{f.File} }

// ReadAt implements io.ReaderAt. Whatever a direct read does not give is asked for in the usual
// way, which knows a file system's refusal from a disk's fault.
func (r uncachedReader) ReadAt(p []byte, off int64) (int, error) {
	if len(p) >= uncachedFrom && off >= 0 && r.readDirectly(p, off) {
		return len(p), nil
	}
	return r.file.ReadAt(p, off)
}

// readDirectly reports whether it has filled p.
func (r uncachedReader) readDirectly(p []byte, off int64) bool {
	head := int(off % DirectBlock)
	size := (head + len(p) + DirectBlock - 1) &^ (DirectBlock - 1)
	if size > directMost || !uncachedReads.TryAcquire(1) {
		return false
	}
	defer uncachedReads.Release(1)
	// To open it takes a few percent of the read's time. It may have another name by now, or none.
	var file *os.File
	if withFD(r.file, func(fd int) (err error) {
		file, err = os.OpenFile("/proc/self/fd/"+strconv.Itoa(fd), os.O_RDONLY|unix.O_DIRECT, 0)
		return err
	}) != nil {
		return false
	}
	defer file.Close() // nothing was written
	b := takeBlockBuffer(size)
	defer b.release()
	n, _ := file.ReadAt(b.bytes[:size], off-int64(head)) // the caller repeats a short read and reports its error
	return n >= head+len(p) && copy(p, b.bytes[head:]) == len(p)
}
