package wal

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// ballastName ends like a temporary file, so that Open, of any release, turns it into free space.
const ballastName = "ballast" + temporarySuffix

// ballast is a file that holds disk space for the writes that free more. The reserve is only free space,
// which another program can take.
type ballast struct {
	*env

	mu   sync.Mutex
	held bool
}

// restore creates the file, if it is missing and takes at most a quarter of the free space.
func (b *ballast) restore(free uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.held || b.opts.BallastBytes <= 0 || free/4 < uint64(b.opts.BallastBytes) {
		return
	}
	name := path.Join(b.dir, ballastName)
	f, err := b.fs.Create(name)
	if err == nil {
		if err = errors.Join(f.Preallocate(b.opts.BallastBytes), f.Close()); err != nil {
			_ = b.fs.Remove(name) // or the next attempt replaces it
		}
	}
	if b.held = err == nil; err != nil {
		b.logger.Debug("wal: ballast not created, will try again", "error", err)
	}
}

// release removes the file, and reports whether there was one.
func (b *ballast) release() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.held {
		return false
	}
	if err := RemoveBallast(b.fs, b.dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.logger.Warn("wal: ballast not removed", "error", err)
		return false
	}
	b.held = false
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

// nextSegmentSize is smaller while space is low, so that a segment fits into the ballast and leaves the reserve
// to snapshots. A full one must not count as mostlyFree, or its entries would move forever.
func (s *space) nextSegmentSize() int64 {
	if s.opts.BallastBytes > 0 && s.low.Load() {
		return 4 * s.littleBytes()
	}
	return s.opts.SegmentSize
}
