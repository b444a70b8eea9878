package wal

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// spareSuffix makes the name of a spare one that the next Open removes.
const spareSuffix = ".spare" + temporarySuffix

// spareTime is how long spares are kept by a log that fills no segment: what a
// minute has not needed is not missed.
const spareTime = time.Minute

// trimPause is the pause between the removals of two spares. Where the file system tells the disk
// of freed blocks at once (mount -o discard), each keeps it from all commits for some 40 ms.
const trimPause = time.Second

// A spare is a segment that was freed, and whose file is kept for a new one. The
// blocks of a file that was written before are overwritten where they are, while
// those that fallocate has reserved are marked as not written yet, so that each sync
// behind the first write to them commits the file system's journal too: three
// files side by side took 1,240 MB/s instead of 710 (ext4, blocks of 256 KiB), and
// a cluster of three nodes in one process 1.5 times as many proposals of 1 KiB.
//
// What stands in it cannot pass for something of the new segment: all checksums begin
// with the segment's number.
type spare struct {
	name string   // of the file, for now
	was  *segment // reads of it may be under way still
}

func spareName(segment string) string { return segment + spareSuffix }

// wantsSpare reports whether the file of a segment that nobody needs is to be kept. A large
// snapshot frees gigabytes at once, which are filled again before the next one.
func (l *Log) wantsSpare(s *segment) bool {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.mu.RLock()
	defer l.mu.RUnlock()
	files := int64(len(l.order) - 1 + len(l.writer.spares))
	return !l.low && s.size == l.opts.SegmentSize && files < max(l.hotBytesLocked(), l.peakBytesLocked())/l.opts.SegmentSize
}

// addSpare takes over a file that was renamed.
func (l *Log) addSpare(s *segment, name string) {
	s.acquire()
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.writer.spares = append(l.writer.spares, spare{name: name, was: s})
}

// newSegment makes a segment that starts with head: of a spare, or of a new file.
func (l *Log) newSegment(head *segmentHead, size int64) (*segment, error) {
	w := &l.writer
	free := func(s spare) bool { return s.was.refs.Load() == 1 } // nobody reads what was there
	for size == l.opts.SegmentSize {
		i := slices.IndexFunc(w.spares, free)
		if i < 0 {
			break
		}
		sp := w.spares[i]
		w.spares = slices.Delete(w.spares, i, i+1)
		s, err := l.reuse(sp, head, size)
		if !errors.Is(err, vfs.ErrNoSpace) && !errors.Is(err, fs.ErrNotExist) {
			return s, err // a disk that fails is not asked again with another file
		}
		var late *afterRenameError
		if errors.As(err, &late) {
			return nil, err
		}
		l.logger.Warn("wal: freed segment is not used again", "file", sp.name, "error", err)
	}
	s, err := createSegment(l.fs, l.dir, head, size)
	if errors.Is(err, vfs.ErrNoSpace) && l.dropSpares() {
		s, err = createSegment(l.fs, l.dir, head, size)
	}
	return s, err
}

// reuse makes a segment of a spare's file.
func (l *Log) reuse(sp spare, head *segmentHead, size int64) (*segment, error) {
	err := sp.was.release()
	var f vfs.File
	if err == nil {
		f, err = l.fs.OpenReadWrite(sp.name)
	}
	if err != nil {
		return nil, errors.Join(err, l.fs.Remove(sp.name))
	}
	s, err := beginSegment(l.fs, l.dir, head, f, sp.name, size)
	if err == nil {
		l.count.reused.Add(1)
	}
	return s, err
}

// dropSpares removes all spares, and reports whether there was any. The caller holds flushMu.
func (l *Log) dropSpares() bool {
	spares := l.writer.spares
	l.writer.spares = nil
	for _, sp := range spares {
		l.removeSpare(sp)
	}
	return len(spares) > 0
}

func (l *Log) removeSpare(sp spare) {
	if err := errors.Join(sp.was.release(), l.fs.Remove(sp.name)); err != nil {
		l.logger.Warn("wal: freed segment is not removed before the next start", "file", sp.name, "error", err)
	}
}

// takeSpare takes the oldest spare out, if there are more than keep. The caller holds flushMu.
func (w *writer) takeSpare(keep int) (sp spare, ok bool) {
	if len(w.spares) <= keep {
		return spare{}, false
	}
	sp = w.spares[0]
	w.spares = slices.Delete(w.spares, 0, 1)
	return sp, true
}

// trimSpare removes one spare if there are more than keep, and reports whether it did. No batch
// waits for that, unless it needs the room.
func (l *Log) trimSpare(keep int) bool {
	w := &l.writer
	l.flushMu.Lock()
	sp, ok := w.takeSpare(keep)
	if !ok {
		l.flushMu.Unlock()
		return false
	}
	w.trimming.Add(1)
	defer w.trimming.Done()
	l.flushMu.Unlock()
	l.removeSpare(sp)
	return true
}

// trimLoop keeps no more spares than segments were made in the last spareTime, and since.
func (l *Log) trimLoop() {
	r := &l.run
	for before := l.count.segments.Load(); r.sleep(spareTime); before = l.count.segments.Load() {
		for r.sleep(trimPause) && l.trimSpare(int(l.count.segments.Load()-before)) {
		}
	}
}

// spaceWithoutSpares is spaceIsLow, but for what spares hold: that is given back first, as far as it takes.
func (l *Log) spaceWithoutSpares(size int) bool {
	for low := l.spaceIsLow(size); low; low = l.checkSpace() {
		sp, ok := l.writer.takeSpare(0)
		if !ok {
			l.writer.trimming.Wait()
			return l.checkSpace()
		}
		l.removeSpare(sp)
	}
	return false
}

// yieldSpares gives back what spares hold when space is low.
func (l *Log) yieldSpares() {
	l.mu.RLock()
	low := l.low
	l.mu.RUnlock()
	if low && l.Yield() {
		l.checkSpace()
	}
}

// Yield removes all spares, and reports whether there was any: for whoever else finds
// no room on this disk. It waits for a batch that is under way.
func (l *Log) Yield() (some bool) {
	for l.trimSpare(0) {
		some = true
	}
	return some
}
