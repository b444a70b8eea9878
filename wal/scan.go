package wal

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// batches reads the batches from off on and returns where they end.
func (r *recovery) batches(sc *scan, off int64) int64 {
	for off < sc.size {
		h, ok := parseBatchHeader(sc.bytes(off, batchHeaderSize), off, sc.seg.seed)
		if !ok {
			next := r.findBatch(sc, off+batchAlign, off)
			if next < 0 {
				break
			}
			if sc.readsAgain(off) {
				continue
			}
			r.report(&DamageError{File: sc.seg.name, Offset: off, Reason: "batch header is damaged"})
			r.chained = false
			off = next // the gap in the batch numbers tells that frames are lost
			continue
		}
		if h.flags&flagEnd != 0 {
			if sc.last && !r.isThere(sc.seg.number+1) {
				r.loseFile(&DamageError{File: segmentName(sc.seg.number + 1), Offset: -1, Reason: "segment is missing"})
			}
			break
		}
		size := int64(align(batchHeaderSize + int(h.length)))
		if sc.last && off+size > sc.size {
			return r.cutShort(sc, off)
		}
		b := sc.bytes(off, size)
		frames, whole := readBatch(b, off, &h, sc.seg.seed)
		if !whole && sc.last && r.findBatch(sc, off+batchAlign, off) < 0 && len(sc.unread) == 0 {
			r.l.logger.Warn("wal: torn batch dropped", "file", sc.seg.name, "offset", off, "batch", h.seq)
			return off
		}
		if !whole && sc.readsAgain(off) {
			continue
		}
		r.batch(sc, off, &h, frames, whole)
		if sc.last && whole {
			r.tail = tailBatch{sc.seg, off, append(r.tail.data[:0], b...)}
		}
		off += size
	}
	// Only one of SegmentSize, from an older build, may be full: see beginLocked. Were SegmentSize ever raised,
	// it would seem cut here.
	if sc.last && off+batchHeaderSize > sc.size && sc.size < r.l.opts.SegmentSize {
		return r.cutShort(sc, min(off, sc.size))
	}
	// Batches follow one another: where the next header can be read, and is none, is the end.
	if sc.last && (sc.unread[off/readPage] || sc.unread[(off+batchHeaderSize-1)/readPage]) {
		r.lose(&DamageError{File: sc.seg.name, Offset: off, Reason: "pages cannot be read"})
	}
	return min(off, sc.size)
}

// cutShort notes that the last segment's file ends amid what was written, at off. That is no torn tail:
// a segment has its size before it has its name.
func (r *recovery) cutShort(sc *scan, off int64) int64 {
	r.loseFile(&DamageError{File: sc.seg.name, Offset: off, Reason: "the file is cut short"})
	return off
}

// readsAgain has what seems damaged in the last segment read once more, now that a batch was found behind it: a
// node that runs may have written both meanwhile. False: that was the second time.
func (sc *scan) readsAgain(off int64) bool {
	if !sc.last || sc.reread == off {
		return false
	}
	sc.data, sc.reread = sc.data[:0], off
	return true
}

// freedMeanwhile tells of a segment that seems damaged, and is gone: a node that runs has freed it,
// and may have written another one into its file.
func (r *recovery) freedMeanwhile() error {
	for _, d := range r.damages {
		if !slices.ContainsFunc(r.l.index.order, func(s *segment) bool { return s.name == d.File }) {
			continue
		}
		if there, err := r.l.fs.Exists(path.Join(r.l.dir, d.File)); !there && err == nil {
			return fmt.Errorf("wal: %s was freed while it was read: %w", d.File, fs.ErrNotExist)
		}
	}
	return nil
}

// isThere reports whether a segment is there that was not listed: a node that runs may have
// made it since, and is looked at through a vfs.Overlay.
func (r *recovery) isThere(number uint64) bool {
	there, err := r.l.fs.Exists(path.Join(r.l.dir, segmentName(number)))
	return there && err == nil
}

// findBatch returns the offset of the next readable batch header at or behind
// from that says the segment was durable beyond mark, or -1.
func (r *recovery) findBatch(sc *scan, from, mark int64) int64 {
	ahead := scan{recovery: r, seg: sc.seg, size: sc.size, unread: sc.unread} // sc's frames are still needed
	magic := le.AppendUint32(nil, batchMagic)
	for off := from; off+batchHeaderSize <= sc.size; {
		for b := ahead.bytes(off, r.window()); len(b) >= batchHeaderSize; {
			// Each start looks through the unwritten rest of a segment: leap to where the next header may be.
			leap := len(b) - batchHeaderSize
			switch i := bytes.Index(b, magic); {
			case i == 0:
				h, ok := parseBatchHeader(b, off, sc.seg.seed)
				if ok && int64(h.mark) > mark && (h.seq > r.seq || mark == 0) {
					return off
				}
				leap = 0
			case i > 0:
				leap = min(leap, i)
			}
			leap = max(leap-leap%batchAlign, batchAlign)
			b, off = b[leap:], off+int64(leap)
		}
	}
	return -1
}

// frameAt is one frame of a batch.
type frameAt struct {
	frameHeader
	off     int64 // of the payload
	payload []byte
	ok      bool // the payload verifies
}

// readBatch returns the frames of a batch, whose bytes stand at off of its segment, as far
// as their headers are readable; whole is true if nothing is damaged.
func readBatch(data []byte, off int64, h *batchHeader, seed uint32) (frames []frameAt, whole bool) {
	pos, end := int64(batchHeaderSize), batchHeaderSize+int64(h.length)
	if end > int64(len(data)) {
		return nil, false
	}
	chain := h.crc
	whole = true
	for range h.frames {
		fh, ok := parseFrameHeader(data[pos:end], seed)
		if !ok {
			return frames, false
		}
		next := pos + frameHeaderSize + int64(fh.length)
		f := frameAt{frameHeader: fh, off: off + pos + frameHeaderSize, payload: data[pos+frameHeaderSize : next]}
		f.ok = frameCRC(data[pos:next], chain) == fh.crc
		whole = whole && f.ok
		frames = append(frames, f)
		chain, pos = fh.crc, next
	}
	return frames, whole && pos == end
}

// batch takes in one batch, below the durable mark or whole.
func (r *recovery) batch(sc *scan, off int64, h *batchHeader, frames []frameAt, whole bool) {
	name := sc.seg.name
	switch {
	case h.seq != r.seq+1:
		r.lose(&DamageError{File: name, Offset: off, Reason: fmt.Sprintf("batch %d follows batch %d", h.seq, r.seq)})
	case r.chained && h.prev != r.chain:
		r.lose(&DamageError{File: name, Offset: off, Reason: "batch does not continue the chain"})
	}
	r.seq = max(r.seq, h.seq)
	r.chain, r.chained = h.crc, true
	for i := range frames {
		r.frame(sc, &frames[i])
		r.chain = frames[i].crc
	}
	if n := int(h.frames) - len(frames); n > 0 {
		at := off + batchHeaderSize
		if len(frames) > 0 {
			f := &frames[len(frames)-1]
			at = f.off + int64(f.length)
		}
		r.lose(&DamageError{File: name, Offset: at, Reason: fmt.Sprintf("frame header is damaged, %d frames are lost", n)})
	} else if !whole && !slices.ContainsFunc(frames, func(f frameAt) bool { return !f.ok }) {
		r.report(&DamageError{File: name, Offset: off, Reason: "batch has another length than its frames"})
	}
}

// frame takes in one frame whose header is good.
func (r *recovery) frame(sc *scan, f *frameAt) {
	l := r.l
	name := sc.seg.name
	if !f.ok {
		r.report(&DamageError{Group: f.group, File: name, Offset: f.off, Reason: "frame does not match its checksum"})
	}
	if f.typ == frameCeiling || f.typ == frameTable {
		d := decoder{b: f.payload}
		switch {
		case !f.ok:
			r.unsure = r.unsure || f.typ == frameCeiling
		case f.typ == frameCeiling:
			if b := d.bytes(8); b != nil {
				r.ceiling = le.Uint64(b)
			}
		default:
			n := int(d.uint32())
			if t, ok := decodeTable(f.payload[d.off:], n); ok && !d.bad {
				r.table(t, name, f.off)
			}
		}
		return
	}
	g := r.groupOf(sc, f)
	if !f.ok {
		r.suspect(g, "a frame is damaged", name, f.off)
		return
	}
	c := change{typ: f.typ, flags: f.flags, group: f.group, counter: f.counter}
	at := position{seg: uint32(sc.seg.number), base: f.off}
	d := decoder{b: f.payload}
	switch {
	case f.typ == frameUpdate && decodeUpdate(&d, &c, at):
	case f.typ == frameState && decodeState(&d, &c, at):
	default:
		r.report(&DamageError{Group: f.group, File: name, Offset: f.off, Reason: "frame cannot be understood"})
		r.suspect(g, "a frame cannot be understood", name, f.off)
		return
	}
	if g.suspect != nil {
		r.applySuspect(g, &c, sc.seg)
		return
	}
	if err := l.index.applyLocked(g, &c, sc.seg); err != nil {
		r.suspect(g, err.Error(), name, f.off)
		return
	}
	r.outline(g, &c, f)
}

// groupOf finds the group of a frame and checks that no frame of it is
// missing in between.
func (r *recovery) groupOf(sc *scan, f *frameAt) *group {
	g := r.l.index.groups[f.group]
	if g == nil {
		g = newGroup(f.group)
		g.partial = true
		r.l.index.groups[f.group] = g
		// Older frames may be in segments that were freed, but then the head
		// of the oldest one left lists the group.
		if !r.listed || f.counter == 1 {
			g.counter = f.counter - 1
		}
	}
	if f.counter != g.counter+1 {
		r.suspect(g, fmt.Sprintf("frame %d follows frame %d", f.counter, g.counter), sc.seg.name, f.off)
	}
	g.counter = f.counter
	g.epoch = r.epoch
	return g
}

// applySuspect keeps the identity of a suspect up to date, for the report.
func (r *recovery) applySuspect(g *group, c *change, seg *segment) {
	if c.flags&flagRemove != 0 {
		r.l.index.forgetLocked(g)
		return
	}
	if c.flags&flagMeta != 0 {
		g.meta = append([]byte{}, c.meta...)
	}
	if c.flags&flagHardState != 0 {
		g.hs = c.hs
	}
	if c.typ == frameState {
		r.l.index.rebaseLocked(g, seg)
		g.mark, g.chunks = c.mark, c.chunks
		if c.flags&flagSuspect != 0 {
			g.suspect.Why = c.reason
		}
	}
}

const readPage = 4 << 10

// window is how much of a segment is read at a time: a small part, 1 MiB by default, which is
// in the processor's cache still when it is checked. To read all of it first takes more
// than twice as long.
func (r *recovery) window() int64 { return r.l.opts.SegmentSize / 64 }

// bytes returns n bytes of the segment, or fewer where it ends. They are there until the
// next call.
func (sc *scan) bytes(off, n int64) []byte {
	n = min(n, sc.size-off)
	at := off - sc.from
	if at < 0 || at > int64(len(sc.data)) {
		at = int64(len(sc.data)) // nothing of it is needed
	}
	if have := sc.data[at:]; int64(len(have)) < n {
		size := min(max(n, sc.recovery.window()), sc.size-off)
		to := sc.data[:0]
		if int64(cap(to)) < size {
			to = make([]byte, size)
		}
		to = to[:size]
		kept := copy(to, have)
		sc.read(to[kept:], off+int64(kept))
		sc.data, sc.from, at = to, off, 0
	}
	return sc.data[at : at+n]
}

// read fills b with what stands at off. Pages that the disk goes on refusing are zeros, and are
// reported; what was in them shows as damage.
func (sc *scan) read(b []byte, off int64) {
	r := sc.recovery
	if r.disk.failure != nil {
		clear(b) // recovery fails
		return
	}
	if n, err := sc.readAt(b, off); err == nil || (err == io.EOF && n == len(b)) {
		return
	}
	clear(b)
	for len(b) > 0 && r.disk.failure == nil {
		n := min(readPage-off%readPage, int64(len(b)))
		page := b[:n]
		if got, err := (insistentFile{sc.seg.file, r}).ReadAt(page, off); err != nil && got < len(page) {
			clear(page)
			if !sc.unread[off/readPage] {
				sc.unread[off/readPage] = true
				r.unreadable(&DamageError{File: sc.seg.name, Offset: off, Reason: "page cannot be read", Err: err})
			}
		}
		b, off = b[n:], off+n
	}
}

// readAt reads the segment, and measures the disk while it bypasses the page cache.
func (sc *scan) readAt(b []byte, off int64) (int, error) {
	bypass := &sc.recovery.bypass
	if sc.seg.uncached = sc.seg.uncached && bypass.isDiskFast(); !sc.seg.uncached {
		return sc.seg.file.ReadAt(b, off)
	}
	began := time.Now()
	n, err := vfs.Uncached(sc.seg.file).ReadAt(b, off)
	bypass.bytes, bypass.took = bypass.bytes+int64(n), bypass.took+time.Since(began)
	return n, err
}
