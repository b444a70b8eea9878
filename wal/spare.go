package wal

import (
	"errors"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/iolock"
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

// sparePool keeps the files of freed segments, and makes new segments.
type sparePool struct {
	*env
	mu       *iolock.Mutex // the writer's
	files    []spare
	trimming sync.WaitGroup // spares that are being removed without mu
}

func spareName(segment string) string { return segment + spareSuffix }

// wantsSpare reports whether the file of a segment that nobody needs is to be kept. A large
// snapshot frees gigabytes at once, which are filled again before the next one.
func (r *reclaimer) wantsSpare(s *segment) bool {
	r.writer.mu.Lock()
	defer r.writer.mu.Unlock()
	r.index.mu.RLock()
	defer r.index.mu.RUnlock()
	if r.space.low.Load() || !r.isReusable(s.size) {
		return false
	}
	var total int64 // of all files, with that of s
	for _, other := range r.index.order {
		total += min(max(other.size, r.busySize()), r.opts.SegmentSize)
	}
	for _, sp := range r.spares.files {
		total += sp.was.size
	}
	return total <= max(r.space.hotBytes(), r.space.peakBytes())
}

// isReusable reports whether a segment of a size is one of those that a busy log makes.
func (e *env) isReusable(size int64) bool { return size == e.busySize() || size == e.opts.SegmentSize }

// add takes over a file that was renamed.
func (p *sparePool) add(s *segment, name string) {
	s.acquire()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.files = append(p.files, spare{name: name, was: s})
}

// newSegment makes a segment that starts with head: of a spare, which may be larger than size, or of a new file.
func (p *sparePool) newSegment(head *segmentHead, size int64) (*segment, error) {
	usable := func(s spare) bool {
		unread := s.was.refs.Load() == 1
		return unread && s.was.size >= size
	}
	for p.isReusable(size) {
		i := slices.IndexFunc(p.files, usable)
		if i < 0 {
			break
		}
		sp := p.files[i]
		p.files = slices.Delete(p.files, i, i+1)
		s, err := p.reuse(sp, head, sp.was.size)
		if !errors.Is(err, vfs.ErrNoSpace) && !errors.Is(err, fs.ErrNotExist) {
			return s, err // a disk that fails is not asked again with another file
		}
		if _, isLate := errors.AsType[*afterRenameError](err); isLate {
			return nil, err
		}
		p.logger.Warn("wal: freed segment is not used again", "file", sp.name, "error", err)
	}
	if size == p.opts.SegmentSize {
		p.dropOutgrown(size)
	}
	s, err := createSegment(p.fs, p.dir, head, size)
	if errors.Is(err, vfs.ErrNoSpace) && p.dropAll() {
		s, err = createSegment(p.fs, p.dir, head, size)
	}
	return s, err
}

// dropOutgrown removes one spare that is smaller than size, so that a log whose segments have grown does not keep
// such files for as long as it is busy. The caller holds writer.mu.
func (p *sparePool) dropOutgrown(size int64) {
	if i := slices.IndexFunc(p.files, func(s spare) bool { return s.was.size < size }); i >= 0 {
		p.remove(p.files[i])
		p.files = slices.Delete(p.files, i, i+1)
	}
}

// reuse makes a segment of a spare's file.
func (p *sparePool) reuse(sp spare, head *segmentHead, size int64) (*segment, error) {
	err := sp.was.release()
	var f vfs.File
	if err == nil {
		f, err = p.fs.OpenReadWrite(sp.name)
	}
	if err != nil {
		return nil, errors.Join(err, p.fs.Remove(sp.name))
	}
	s, err := beginSegment(p.fs, p.dir, head, f, sp.name, size)
	if err == nil {
		p.count.reused.Add(1)
	}
	return s, err
}

// dropAll removes all spares, and reports whether there was any. The caller holds writer.mu.
func (p *sparePool) dropAll() bool {
	spares := p.files
	p.files = nil
	for _, sp := range spares {
		p.remove(sp)
	}
	return len(spares) > 0
}

func (p *sparePool) remove(sp spare) {
	if err := errors.Join(sp.was.release(), p.fs.Remove(sp.name)); err != nil {
		p.logger.Warn("wal: freed segment is not removed before the next start", "file", sp.name, "error", err)
	}
}

// take takes the oldest spare out, if there are more than keep. The caller holds writer.mu.
func (p *sparePool) take(keep int) (sp spare, ok bool) {
	if len(p.files) <= keep {
		return spare{}, false
	}
	sp = p.files[0]
	p.files = slices.Delete(p.files, 0, 1)
	return sp, true
}

// trim removes one spare if there are more than keep, and reports whether it did. No batch
// waits for that, unless it needs the room.
func (p *sparePool) trim(keep int) bool {
	p.mu.Lock()
	sp, ok := p.take(keep)
	if !ok {
		p.mu.Unlock()
		return false
	}
	p.trimming.Add(1)
	defer p.trimming.Done()
	p.mu.Unlock()
	p.remove(sp)
	return true
}

// trimLoop keeps no more spares than segments were made in the last spareTime, and since.
func (p *sparePool) trimLoop() {
	r := &p.run
	for before := p.count.segments.Load(); r.sleep(spareTime); before = p.count.segments.Load() {
		for r.sleep(trimPause) && p.trim(int(p.count.segments.Load()-before)) {
		}
	}
}

// spaceWithoutSpares is spaceIsLow, but for what spares hold: that is given back first, as far as it takes.
func (w *writer) spaceWithoutSpares(size int) bool {
	for low := w.spaceIsLow(size); low; low = w.space.check() {
		sp, ok := w.spares.take(0)
		if !ok {
			w.spares.trimming.Wait()
			return w.space.check()
		}
		w.spares.remove(sp)
	}
	return false
}

// yieldSpares gives back what spares hold when space is low.
func (r *reclaimer) yieldSpares() {
	if r.space.low.Load() && r.spares.yield() {
		r.space.check()
	}
}

// Yield removes all spares, and reports whether there was any: for whoever else finds
// no room on this disk. It waits for a batch that is under way.
func (l *Log) Yield() (some bool) { return l.spares.yield() }

func (p *sparePool) yield() (some bool) {
	for p.trim(0) {
		some = true
	}
	return some
}
