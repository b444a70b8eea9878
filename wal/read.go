package wal

import (
	"cmp"
	"io"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
	"github.com/copycat-replication/copycat/internal/vfs"
)

const (
	scratchSize = 256 << 10
	// spanGap is how many bytes of other groups are read along rather than
	// paying for another read.
	spanGap = 16 << 10
	// maxDenseSpan bounds a read that needs no scratch buffer.
	maxDenseSpan = 2 << 20
)

var scratchPool = sync.Pool{New: func() any { b := make([]byte, scratchSize); return &b }}

// FirstIndex returns the first index that has an entry, or would have.
func (l *Log) FirstIndex(number uint64) (uint64, error) {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	g, err := l.index.groupLocked(number)
	if err != nil {
		return 0, err
	}
	return g.mark.Index + 1, nil
}

// LastIndex returns the last index, or that of the compaction mark if there
// are no entries.
func (l *Log) LastIndex(number uint64) (uint64, error) {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	g, err := l.index.groupLocked(number)
	if err != nil {
		return 0, err
	}
	return g.last(), nil
}

// Term returns the term of the entry at index, or the mark's: ErrCompacted
// below that, ErrUnavailable beyond the end. It reads memory only.
func (l *Log) Term(number, index uint64) (uint64, error) {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	g, err := l.index.groupLocked(number)
	if err != nil {
		return 0, err
	}
	if term, ok := g.term(index); ok {
		return term, nil
	}
	return 0, g.outside(index)
}

func (g *group) outside(index uint64) error {
	if index <= g.mark.Index {
		return groupError(ErrCompacted, g.number, "index %d, compacted up to %d", index, g.mark.Index)
	}
	return groupError(ErrUnavailable, g.number, "index %d, the last is %d", index, g.last())
}

// Entries returns entries from lo up to hi (exclusive), fewer if they exceed
// maxBytes or where the cold store's part ends, at least one: ErrCompacted if lo was compacted away,
// ErrUnavailable if hi-1 is beyond the end, a *DamageError if one is not
// readable. The entries and their data are shared with the cache and must
// not be changed; the slice is the caller's. It may read a disk.
func (l *Log) Entries(number, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	return l.entries(number, lo, hi, maxBytes, false)
}

// EntriesOnce is Entries for bulk that nobody else is likely to read: it leaves the system's page
// cache alone where it can, which is slower for the caller and disturbs commits less.
func (l *Log) EntriesOnce(number, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	return l.entries(number, lo, hi, maxBytes, true)
}

// CachedEntries is Entries without a disk: it returns no entries if lo is not in the cache.
func (l *Log) CachedEntries(number, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	p, err := l.index.plan(number, lo, hi, maxBytes, readMode{onlyCached: true})
	l.count.cacheHits.Add(uint64(len(p.cached)))
	return p.cached, err
}

// ReadEnd returns the hi at which a read from lo ends if it is to leave out the cached entries, and to take at most
// maxReads reads of segments. It looks about maxBytes ahead, and reads memory only. The result is above lo.
func (l *Log) ReadEnd(number, lo, maxBytes uint64, maxReads int) uint64 {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	g := l.index.groups[number]
	if g == nil {
		return lo + 1
	}
	uncached := cmp.Or(g.cache.first(), g.last()+1)
	if lo < g.first || lo >= uncached { // the cold store reads a range at once
		return max(lo+1, uncached)
	}
	p := readPlan{places: g.places[lo-g.first : uncached-g.first]}
	count, bytes := 0, uint64(0)
	for reads := 0; reads < maxReads && count < len(p.places) && bytes < maxBytes; reads++ {
		n, size := p.span(count)
		count, bytes = count+n, bytes+uint64(size)
	}
	return lo + uint64(count)
}

func (l *Log) entries(number, lo, hi, maxBytes uint64, once bool) ([]*raftpb.Entry, error) {
	p, err := l.index.plan(number, lo, hi, maxBytes, readMode{})
	if err != nil {
		return nil, err
	}
	defer p.release()
	if p.cold > 0 {
		return l.cold.read(number, lo, p.cold, &p.budget)
	}
	l.count.cacheHits.Add(uint64(len(p.cached)))
	if len(p.places) == 0 {
		return p.cached, nil
	}
	entries, err := l.readHot(number, &p, once)
	if err != nil {
		return nil, err
	}
	return append(entries, p.cached...), nil
}

// readPlan says where a range of entries comes from: the cold store, or
// places, then the cache.
type readPlan struct {
	cold     uint64 // not 0: from the cold store, up to here
	budget   budget
	first    uint64 // index of places[0]
	places   []place
	segments []*segment // of each place; held
	cached   []*raftpb.Entry
	apart    bool // places are read one by one: the disk has refused some
}

// budget counts down the bytes that may still be returned.
type budget struct {
	left  uint64
	taken int
}

// take reports whether an entry of n bytes may be returned: the first always.
func (b *budget) take(n int) bool {
	if uint64(n) > b.left {
		if b.left = 0; b.taken > 0 {
			return false
		}
	} else {
		b.left -= uint64(n)
	}
	b.taken++
	return true
}

func (p *readPlan) release() {
	var last *segment
	for _, s := range p.segments {
		if s != last {
			_ = s.release()
			last = s
		}
	}
}

// readMode says how a reader takes entries.
type readMode struct {
	onlyCached bool
	borrowed   *largebuf.Set // nil: the reader may keep the entries
}

func (x *index) plan(number, lo, hi, maxBytes uint64, mode readMode) (readPlan, error) {
	p := readPlan{budget: budget{left: maxBytes}}
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.closed {
		return p, ErrClosed
	}
	g, err := x.groupLocked(number)
	if err != nil {
		return p, err
	}
	if lo <= g.mark.Index {
		return p, g.outside(lo)
	}
	if hi > g.last()+1 {
		return p, g.outside(hi - 1)
	}
	if hasNothingToLend := mode.borrowed != nil && len(g.cache.buffers) == 0; lo >= hi || hasNothingToLend {
		return p, nil
	}
	at := lo
	cached := g.cache.first()
	onDisk := cached == 0 || at < cached
	if onDisk && mode.onlyCached {
		return p, nil
	}
	if onDisk && at < g.first {
		// A read that starts cold ends there: the caller comes again for the rest.
		p.cold = min(hi, g.first)
		return p, nil
	}
	p.first = at
	for ; at < hi && (cached == 0 || at < cached); at++ {
		pl := g.places[at-g.first]
		if !p.budget.take(placeSize(pl)) {
			return p, nil
		}
		s := x.segments[uint64(pl.seg)]
		if n := len(p.segments); n == 0 || p.segments[n-1] != s {
			s.acquire()
		}
		p.places = append(p.places, pl)
		p.segments = append(p.segments, s)
	}
	from := at
	for ; at < hi; at++ {
		if !p.budget.take(entrySize(g.cache.entries[at-cached])) {
			break
		}
	}
	if at > from {
		p.cached = append([]*raftpb.Entry(nil), g.cache.entries[from-cached:at-cached]...)
		g.cache.buffers.share(from, at, mode.borrowed)
	}
	return p, nil
}

// placeSize is the entrySize of the entry whose record is there.
func placeSize(p place) int {
	return int(p.size) - recordHeader - 1 - protowire.SizeVarint(p.term) + entryOverhead
}

// readHot reads the planned places: neighbours in one read, the data of all
// of them into one slab, by way of a scratch buffer if much lies between them.
func (l *Log) readHot(number uint64, p *readPlan, once bool) ([]*raftpb.Entry, error) {
	slab := make([]byte, p.slabSize())
	slots := make([]entrySlot, len(p.places))
	dst := make([]*raftpb.Entry, 0, len(p.places)+len(p.cached))
	scratch := scratchPool.Get().(*[]byte)
	defer scratchPool.Put(scratch)
	for i := 0; i < len(p.places); {
		n, size := p.span(i)
		from := int64(p.places[i].off)
		b, length := *scratch, p.length(i, n)
		direct := isDense(length, size)
		if direct {
			b = slab
		}
		b = b[:length]
		var file io.ReaderAt = p.segments[i].file
		if once || p.segments[i].uncached {
			file = vfs.Uncached(p.segments[i].file)
		}
		if _, err := file.ReadAt(b, from); err != nil && n > 1 {
			p.apart = true // to learn which of them it is
			continue
		} else if err != nil {
			return nil, p.damage(number, i, "cannot read", err)
		}
		if direct {
			slab = slab[length:]
		}
		for ; n > 0; n-- {
			pl := p.places[i]
			rec := b[int64(pl.off)-from:][:pl.size:pl.size]
			index := p.first + uint64(i)
			typ, term, data, ok := verifyRecord(rec, number, index)
			if !ok || term != pl.term {
				return nil, p.damage(number, i, "entry does not match its checksum", nil)
			}
			if data != nil && !direct {
				n := copy(slab, data)
				data, slab = slab[:n:n], slab[n:]
			}
			dst = append(dst, slots[i].fill(index, term, typ, data))
			i++
		}
	}
	l.count.diskReads.Add(uint64(len(p.places)))
	return dst, nil
}

// span returns how many places from i on are read at once, and how many bytes they have.
// Unless they are dense, they fit into a scratch buffer.
func (p *readPlan) span(i int) (n int, size int64) {
	n = 1
	first := p.places[i]
	size = int64(first.size)
	end := first.off + first.size
	for i+n < len(p.places) && !p.apart {
		next := p.places[i+n]
		isNear := next.seg == first.seg && next.off >= end && next.off-end <= spanGap
		length := p.length(i, n+1)
		fits := length <= scratchSize || length <= maxDenseSpan && isDense(length, size+int64(next.size))
		if !isNear || !fits {
			break
		}
		end = next.off + next.size
		size += int64(next.size)
		n++
	}
	return n, size
}

// length returns the bytes from the start of place i to the end of the nth place from there.
func (p *readPlan) length(i, n int) int64 {
	last := p.places[i+n-1]
	return int64(last.off) + int64(last.size) - int64(p.places[i].off)
}

// isDense reports whether so little lies between the records of a span that it may stay in memory with them.
func isDense(length, records int64) bool { return length-records <= records/8 }

// slabSize is the memory that the entries of all places keep.
func (p *readPlan) slabSize() (total int64) {
	for i := 0; i < len(p.places); {
		n, size := p.span(i)
		if length := p.length(i, n); isDense(length, size) {
			size = length
		}
		i, total = i+n, total+size
	}
	return total
}

func (p *readPlan) damage(number uint64, i int, reason string, err error) error {
	return &DamageError{
		Group: number, Index: p.first + uint64(i), File: p.segments[i].name, Offset: int64(p.places[i].off),
		Reason: reason, Err: err,
	}
}
