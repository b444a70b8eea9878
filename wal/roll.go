package wal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/errno"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// raiseCeiling adds a frame that reserves more group numbers when half of
// them are gone.
func (w *writer) raiseCeiling() {
	if w.ceiling != 0 || !w.index.shortOfNumbers() {
		return
	}
	w.index.mu.RLock()
	w.ceiling = w.index.next + ceilingStep
	w.index.mu.RUnlock()
	w.addCeiling()
}

// shortOfNumbers reports whether half of the reserved group numbers are gone.
func (x *index) shortOfNumbers() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.ceiling-x.next <= ceilingStep/2
}

func (w *writer) addCeiling() {
	start := w.openFrame()
	w.buf = le.AppendUint64(w.buf, w.ceiling)
	w.closeFrame(start, &change{typ: frameCeiling})
}

// Seal writes an empty synced batch behind the last one, so that damage in
// that one can be told from a tear. It does nothing if the last batch is a
// seal already.
func (l *Log) Seal() error { return l.writer.seal() }

func (w *writer) seal() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sealLocked(false)
}

// sealLocked seals. A seal may carry the table of frame counters, so that
// groups without loss can be proven current when a batch before it is
// damaged: if that is cheap against what was written since, or at the end.
func (w *writer) sealLocked(last bool) error {
	w.index.mu.Lock()
	err := w.index.failure
	table, next := 16+20*len(w.index.groups), w.index.next
	giveBack := last && next < w.index.ceiling
	if giveBack {
		w.index.ceiling = next
	}
	w.index.mu.Unlock()
	if err != nil || w.active == nil || (!w.unsealed && !giveBack) {
		return err
	}
	full := last || int64(table)*2 < w.sinceTable
	if !full {
		table = 0
	}
	err = w.beginLocked(table + frameHeaderSize)
	if full && errors.Is(err, ErrDiskFull) { // no segment goes before the seal, so that would never end
		full, err = false, w.beginLocked(frameHeaderSize)
	}
	if err != nil {
		return err
	}
	if full {
		start := w.openFrame()
		entries := w.index.table()
		w.buf = le.AppendUint32(w.buf, uint32(len(entries)))
		w.buf = appendTable(w.buf, entries)
		w.closeFrame(start, &change{typ: frameTable})
		w.sinceTable = 0
	}
	if giveBack {
		w.ceiling = next
		w.addCeiling()
	}
	return w.writeLocked(flagSealBatch)
}

// table returns the frame counters of all groups, by number.
func (x *index) table() []tableEntry {
	x.mu.RLock()
	t := make([]tableEntry, 0, len(x.groups))
	for _, g := range x.groups {
		t = append(t, tableEntry{group: g.number, counter: g.counter, suspect: g.suspect != nil})
	}
	x.mu.RUnlock()
	slices.SortFunc(t, func(a, b tableEntry) int { return cmp.Compare(a.group, b.group) })
	return t
}

// noDescriptor reports whether a file was not opened since the process, or the system, has
// too many open.
func noDescriptor(err error) bool {
	return errno.Is(err, syscall.EMFILE) || errno.Is(err, syscall.ENFILE)
}

// mayPass reports whether a file could not be made for a want that may end, of room, inodes or
// descriptors, and not since the disk fails: nothing that is durable is in doubt.
func mayPass(err error) bool {
	return errors.Is(err, vfs.ErrNoSpace) || noDescriptor(err)
}

// endSegment writes behind the last batch of the newest segment that the next one is
// there, so that recovery misses that if it is lost. Nothing else relies on it: it is
// not synced, and a failure is only logged. What is damaged stays as it is.
func (w *writer) endSegment() {
	w.index.mu.RLock()
	var s *segment // stays where it is: it is the newest still
	if n := len(w.index.order); n > 0 && !w.index.order[n-1].damaged {
		s = w.index.order[n-1]
	}
	w.index.mu.RUnlock()
	if s == nil || s.end+batchHeaderSize > s.size {
		return
	}
	b := make([]byte, batchHeaderSize, 2*vfs.DirectBlock)
	h := batchHeader{seq: w.seq + 1, mark: uint64(s.end), prev: w.chain, flags: flagEnd}
	h.put(b, s.seed, s.end)
	if _, err := s.file.WriteAt(padBlock(b, s.end, s.size), s.end); err != nil {
		w.logger.Warn("wal: end of a segment", "file", s.name, "error", err)
	}
}

// rollLocked starts a new segment with room for need bytes.
func (w *writer) rollLocked(need int64) error {
	return w.startSegmentLocked(w.nextSizeLocked(need), need)
}

// startSegmentLocked starts a segment of size bytes, or of more if that has no room for need bytes.
func (w *writer) startSegmentLocked(size, need int64) error {
	head := segmentHead{
		identity: w.identity, number: w.nextNumber, prevSeq: w.seq, prevChain: w.chain,
		prevEnd: uint64(w.lastEnd), table: w.index.table(),
	}
	if w.active != nil {
		head.prevEnd = uint64(w.active.end)
	}
	w.index.mu.RLock()
	head.ceiling = w.index.next + ceilingStep
	w.index.mu.RUnlock()
	size = max(size, need+int64(headFixed+len(head.table)*20+64))
	if size > maxSegmentSize {
		return fmt.Errorf("%w: a batch of %d bytes", ErrTooLarge, need)
	}
	s, err := w.spares.newSegment(&head, size)
	if err != nil {
		if _, isLate := errors.AsType[*afterRenameError](err); mayPass(err) && !isLate {
			err = fmt.Errorf("%w: new segment of %d bytes: %w", ErrDiskFull, size, err)
			if !w.space.check() {
				w.space.starved.Store(&starved{err, time.Now()})
			}
			return err
		}
		return w.index.fail("new segment", err)
	}
	if w.active != nil {
		if err := vfs.EndDirectWrites(w.active.file); err != nil {
			w.logger.Warn("wal: descriptor of a full segment", "file", w.active.name, "error", err)
		}
	}
	w.endSegment()
	w.active, w.chain, w.nextNumber, w.sinceTable = s, head.chain, head.number+1, 0
	w.count.segments.Add(1)
	w.newestSegment.Store(s.number)
	w.index.mu.Lock()
	w.index.ceiling = head.ceiling
	w.index.segments[s.number] = s
	w.index.order = append(w.index.order, s)
	w.index.mu.Unlock()
	w.run.wakeReclaim()
	return nil
}
