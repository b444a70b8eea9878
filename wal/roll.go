package wal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/internal/errno"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// raiseCeiling adds a frame that reserves more group numbers when half of
// them are gone.
func (l *Log) raiseCeiling() {
	w := &l.writer
	if w.ceiling != 0 || !l.shortOfNumbers() {
		return
	}
	l.mu.RLock()
	w.ceiling = l.next + ceilingStep
	l.mu.RUnlock()
	w.addCeiling()
}

// shortOfNumbers reports whether half of the reserved group numbers are gone.
func (l *Log) shortOfNumbers() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.ceiling-l.next <= ceilingStep/2
}

func (w *writer) addCeiling() {
	start := w.openFrame()
	w.buf = le.AppendUint64(w.buf, w.ceiling)
	w.closeFrame(start, &change{typ: frameCeiling})
}

// Seal writes an empty synced batch behind the last one, so that damage in
// that one can be told from a tear. It does nothing if the last batch is a
// seal already.
func (l *Log) Seal() error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	return l.sealLocked(false)
}

// sealLocked seals. A seal may carry the table of frame counters, so that
// groups without loss can be proven current when a batch before it is
// damaged: if that is cheap against what was written since, or at the end.
func (l *Log) sealLocked(last bool) error {
	w := &l.writer
	l.mu.Lock()
	err := l.failure
	table, next := 16+20*len(l.groups), l.next
	giveBack := last && next < l.ceiling
	if giveBack {
		l.ceiling = next
	}
	l.mu.Unlock()
	if err != nil || w.active == nil || (!w.unsealed && !giveBack) {
		return err
	}
	full := last || int64(table)*2 < w.sinceTable
	if !full {
		table = 0
	}
	err = l.beginLocked(table + frameHeaderSize)
	if full && errors.Is(err, ErrDiskFull) { // no segment goes before the seal, so that would never end
		full, err = false, l.beginLocked(frameHeaderSize)
	}
	if err != nil {
		return err
	}
	if full {
		start := w.openFrame()
		entries := l.table()
		w.buf = le.AppendUint32(w.buf, uint32(len(entries)))
		w.buf = appendTable(w.buf, entries)
		w.closeFrame(start, &change{typ: frameTable})
		w.sinceTable = 0
	}
	if giveBack {
		w.ceiling = next
		w.addCeiling()
	}
	return l.writeLocked(flagSealBatch)
}

// table returns the frame counters of all groups, by number.
func (l *Log) table() []tableEntry {
	l.mu.RLock()
	t := make([]tableEntry, 0, len(l.groups))
	for _, g := range l.groups {
		t = append(t, tableEntry{group: g.number, counter: g.counter, suspect: g.suspect != nil})
	}
	l.mu.RUnlock()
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

// starved is when a new segment could not be made although enough space is free: for want
// of a descriptor or an inode, or since a quota is used up.
type starved struct {
	err error
	at  time.Time
}

// endSegment writes behind the last batch of the newest segment that the next one is
// there, so that recovery misses that if it is lost. Nothing else relies on it: it is
// not synced, and a failure is only logged. What is damaged stays as it is.
func (l *Log) endSegment() {
	l.mu.RLock()
	var s *segment // stays where it is: it is the newest still
	if n := len(l.order); n > 0 && !l.order[n-1].damaged {
		s = l.order[n-1]
	}
	l.mu.RUnlock()
	if s == nil || s.end+batchHeaderSize > s.size {
		return
	}
	b := make([]byte, batchHeaderSize, 2*vfs.DirectBlock)
	h := batchHeader{seq: l.writer.seq + 1, mark: uint64(s.end), prev: l.writer.chain, flags: flagEnd}
	h.put(b, s.seed, s.end)
	if over := (s.end + batchHeaderSize) % vfs.DirectBlock; over > 0 {
		b = append(b, zeros[:min(vfs.DirectBlock-over, s.size-s.end-batchHeaderSize)]...) // see padded
	}
	if _, err := s.file.WriteAt(b, s.end); err != nil {
		l.logger.Warn("wal: end of a segment", "file", s.name, "error", err)
	}
}

// rollLocked starts a new segment with room for need bytes.
func (l *Log) rollLocked(need int64) error {
	w := &l.writer
	head := segmentHead{
		identity: l.identity, number: w.nextNumber, prevSeq: w.seq, prevChain: w.chain,
		prevEnd: uint64(w.lastEnd), table: l.table(),
	}
	if w.active != nil {
		head.prevEnd = uint64(w.active.end)
	}
	l.mu.RLock()
	head.ceiling = l.next + ceilingStep
	l.mu.RUnlock()
	size := max(l.opts.SegmentSize, need+int64(headFixed+len(head.table)*20+64))
	if size > maxSegmentSize {
		return fmt.Errorf("%w: a batch of %d bytes", ErrTooLarge, need)
	}
	s, err := l.newSegment(&head, size)
	if err != nil {
		var late *afterRenameError
		if mayPass(err) && !errors.As(err, &late) {
			err = fmt.Errorf("%w: new segment of %d bytes: %w", ErrDiskFull, size, err)
			if !l.checkSpace() {
				l.mu.Lock()
				l.starved = starved{err, time.Now()}
				l.mu.Unlock()
			}
			return err
		}
		return l.fail("new segment", err)
	}
	if w.active != nil {
		if err := vfs.EndDirectWrites(w.active.file); err != nil {
			l.logger.Warn("wal: descriptor of a full segment", "file", w.active.name, "error", err)
		}
	}
	l.endSegment()
	w.active, w.chain, w.nextNumber, w.sinceTable = s, head.chain, head.number+1, 0
	l.count.segments.Add(1)
	l.newestSegment.Store(s.number)
	l.mu.Lock()
	l.ceiling = head.ceiling
	l.segments[s.number] = s
	l.order = append(l.order, s)
	l.mu.Unlock()
	l.run.wakeReclaim()
	return nil
}
