package wal

import (
	"errors"
	"io/fs"
	"path"
	"slices"

	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// ballastName ends like a temporary file, so that Open, of any release, turns it into free space.
const ballastName = "ballast" + temporarySuffix

// ballast is a file that holds disk space for the writes that free more. The reserve is only free space,
// which another program can take.
type ballast struct {
	*env

	mu   iolock.Mutex
	size int64 // of the file; 0: there is none
}

// resize creates the file or changes its size, if it then takes at most a quarter of the free space.
func (b *ballast) resize(size int64, free uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if size == b.size || free/4 < uint64(size) {
		return
	}
	if err := b.allocateLocked(size); err != nil {
		b.logger.Debug("wal: ballast not allocated, will try again", "error", err)
		return
	}
	b.size = size
}

func (b *ballast) allocateLocked(size int64) error {
	name := path.Join(b.dir, ballastName)
	f, err := b.fs.OpenReadWrite(name)
	if errors.Is(err, fs.ErrNotExist) {
		b.size = 0
		f, err = b.fs.Create(name)
	}
	if err != nil {
		return err
	}
	if size < b.size {
		return errors.Join(f.Truncate(size), f.Close())
	}
	if err = errors.Join(f.Preallocate(size), f.Close()); err != nil && b.size == 0 {
		_ = b.fs.Remove(name) // or the next attempt takes it over
	}
	return err
}

// keepBallast sizes the ballast for a small segment and the snapshots that free space, which are smaller than
// what they replace. Segments count with their whole size, so the ballast grows before they fill.
func (r *reclaimer) keepBallast() {
	limit := r.opts.BallastBytes
	if limit <= 0 {
		return
	}
	size := r.lowSegmentSize()
	r.index.mu.RLock()
	for _, s := range r.index.order {
		size += s.size
	}
	r.index.mu.RUnlock()
	if size < limit {
		_, cold := r.index.coldSize()
		size += int64(cold)
	}
	if size < limit && r.opts.Snapshots != nil {
		size += r.opts.Snapshots.Size(limit - size)
	}
	r.space.ballast.resize(min(size, limit), r.space.free.Load())
}

// release removes the file, and reports whether there was one.
func (b *ballast) release() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.size == 0 {
		return false
	}
	if err := RemoveBallast(b.fs, b.dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.logger.Warn("wal: ballast not removed", "error", err)
		return false
	}
	b.size = 0
	return true
}

// RemoveBallast frees the ballast of a log that is not open, for a process that needs space to start.
func RemoveBallast(fsys vfs.FS, dir string) error { return fsys.Remove(path.Join(dir, ballastName)) }

// releaseBallast gives up the ballast if the disk is exhausted and the batch being made may free space.
func (w *writer) releaseBallast() {
	frees := func(q queued) bool { return q.update != nil && (q.update.UseReserve || q.update.Remove) }
	if int64(w.space.free.Load()) < w.opts.BallastBytes && slices.ContainsFunc(w.taken, frees) && w.space.ballast.release() {
		w.space.check()
	}
}

// segmentLimit bounds the next segment. It is smaller while space is low, so that a segment fits into the ballast
// and leaves the reserve to snapshots.
func (s *space) segmentLimit() int64 {
	if s.opts.BallastBytes > 0 && s.low.Load() {
		return s.lowSegmentSize()
	}
	return s.opts.SegmentSize
}

// keptForRemovals is what a batch with entries, of a size, leaves in its segment while space is low. If no further
// segment fits, a removal needs that space, and so does what other groups have in the segments that it frees.
// Small batches get further, because they may commit a deletion.
func (s *space) keptForRemovals(size int64) int64 {
	least := s.littleBytes() / 16
	if mayBeLast := int64(s.free.Load()) < 2*s.lowSegmentSize(); mayBeLast && size > least {
		return s.littleBytes()
	}
	return least
}

// lowSegmentSize is large enough that a full segment does not count as mostlyFree, or its entries would move forever.
func (e *env) lowSegmentSize() int64 { return 4 * e.littleBytes() }
