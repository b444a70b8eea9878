package wal

import (
	"errors"
	"testing"
)

// TestCacheIsBoundedInNumber: small entries are many, and leave the cache long before their
// bytes fill it, the oldest first, of whatever group.
func TestCacheIsBoundedInNumber(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.SegmentSize = 1 << 20 })
	quiet, busy := r.group(), r.group()
	r.must(Update{Group: quiet, Entries: entries(quiet, 1, 1, 1, 10)})
	l := r.log
	last := uint64(0)
	write := func(n uint64) {
		var some []Update
		for range n {
			last++
			some = append(some, Update{Group: busy, Entries: entries(busy, last, last, 1, 10)})
		}
		r.must(some...)
	}
	for range (maxCachedUpdates - 1) / 127 {
		write(127)
	}
	write((maxCachedUpdates - 1) % 127)
	hits := l.Stats().CacheHits
	r.check(quiet, 1, 1, 1, 10)
	if now := l.Stats().CacheHits; now != hits+1 {
		t.Fatalf("%d hits: the oldest entry is not in the cache any more", now-hits)
	}
	write(10)
	if n, first := len(l.index.groups[quiet].cache.entries), l.index.groups[busy].cache.first(); n != 0 || first != 10 {
		t.Fatalf("quiet group has %d entries in the cache, the busy one from %d on", n, first)
	}
	if n := len(l.index.cache.queue); n > 2*maxCachedUpdates+64 {
		t.Fatalf("queue has grown to %d", n)
	}
	// Bytes are bounded, too.
	l.index.mu.Lock()
	l.opts.CacheBytes = l.index.cache.bytes
	l.index.mu.Unlock()
	write(1)
	if l.index.cache.bytes > l.opts.CacheBytes {
		t.Fatalf("%d bytes are cached, at most %d may be", l.index.cache.bytes, l.opts.CacheBytes)
	}
}

func TestCachedEntriesReadsNoDisk(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	g := r.group()
	r.must(Update{Group: g, Entries: entries(g, 1, 3, 1, 10)})
	r.log.DropCache(g)
	r.must(Update{Group: g, Entries: entries(g, 4, 6, 1, 10)})
	for _, c := range []struct {
		lo, hi, maxBytes uint64
		want             int
		err              error
	}{{3, 7, 1000, 0, nil}, {4, 7, 1000, 3, nil}, {5, 7, 0, 1, nil}, {0, 7, 1000, 0, ErrCompacted}, {1, 8, 1000, 0, ErrUnavailable}} {
		if got, err := r.log.CachedEntries(g, c.lo, c.hi, c.maxBytes); len(got) != c.want || !errors.Is(err, c.err) {
			t.Errorf("%+v: got %d entries, %v", c, len(got), err)
		}
	}
	if reads := r.log.Stats().DiskReads; reads > 0 {
		t.Errorf("%d entries were read from disk", reads)
	}
}

// The log has four runs of ten neighboring entries, of which the last one is cached.
func TestReadEndBoundsTheReads(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.SegmentSize = 1 << 20 })
	g, other := r.group(), r.group()
	for run := range uint64(4) {
		r.log.DropCache(g)
		r.must(Update{Group: g, Entries: entries(g, 10*run+1, 10*run+10, 1, 100)})
		r.must(Update{Group: other, Entries: entries(other, run+1, run+1, 1, 2*spanGap)})
	}
	for _, c := range []struct {
		group, lo, maxBytes uint64
		maxReads            int
		want                uint64
	}{
		{g, 1, 1 << 20, 1, 11}, {g, 5, 1 << 20, 2, 21}, {g, 1, 1 << 20, 9, 31}, {g, 1, 500, 9, 11},
		{g, 35, 1 << 20, 9, 36}, {g, 99, 1 << 20, 9, 100}, {other + 1, 1, 1 << 20, 9, 2},
	} {
		if got := r.log.ReadEnd(c.group, c.lo, c.maxBytes, c.maxReads); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

// TestRest: entries of a group that rests are read from their segment, and those
// that come later are cached again.
func TestRest(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	rests, other := r.group(), r.group()
	r.must(Update{Group: rests, Entries: entries(rests, 1, 3, 1, 10)}, Update{Group: other, Entries: entries(other, 1, 1, 1, 10)})
	l := r.log
	l.DropCache(rests)
	l.DropCache(1 << 40) // there is none
	hits := l.Stats().CacheHits
	r.check(rests, 1, 3, 1, 10)
	if now := l.Stats().CacheHits; now != hits {
		t.Errorf("%d entries of a group that rests come out of the cache", now-hits)
	}
	l.index.mu.RLock()
	bytes, want := l.index.cache.bytes, int64(entrySize(entry(other, 1, 1, 10)))
	l.index.mu.RUnlock()
	if bytes != want {
		t.Errorf("%d bytes are cached, want the other group's %d", bytes, want)
	}
	r.must(Update{Group: rests, Entries: entries(rests, 4, 4, 1, 10)})
	r.check(rests, 1, 4, 1, 10)
	if first := l.index.groups[rests].cache.first(); first != 4 {
		t.Errorf("the cache begins at %d, want 4", first)
	}
}

// An entry does not outstay what came with it and was dropped early, whose memory it may hold.
func TestCacheIsBoundedInAge(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.CacheBytes = 8 << 10 })
	slow, fast := r.group(), r.group()
	r.must(Update{Group: slow, Entries: entries(slow, 1, 1, 1, 10)})
	for i := uint64(1); i <= 8; i++ {
		if r.log.index.groups[slow].cache.first() != 1 {
			t.Fatalf("evicted after %d KiB", i-1)
		}
		r.must(Update{Group: fast, Entries: entries(fast, i, i, 1, 1<<10)})
		r.log.DropCache(fast)
	}
	if n := r.log.Stats().CacheBytes; n != 0 {
		t.Errorf("%d bytes are cached still", n)
	}
}

func TestCacheEvictsPassedEntriesEarly(t *testing.T) {
	t.Parallel()
	const size, passed, last = passedCacheBytes / 4, 3, 10
	r := newRig(t, func(o *Options) { o.SegmentSize, o.CacheBytes = 16<<20, defaultCacheBytes })
	g := r.group()
	for i := uint64(1); i <= last; i++ {
		r.must(Update{Group: g, Entries: entries(g, i, i, 1, size)})
		r.log.ReleaseCache(g, min(i, passed))
	}
	if first := r.log.index.groups[g].cache.first(); first != passed+1 {
		t.Errorf("the cache starts at %d, want the first unread entry, %d", first, passed+1)
	}
	r.log.ReleaseCache(g, last)
	r.must(Update{Group: g, Entries: entries(g, last+1, last+1, 1, size)})
	if n := r.log.Stats().CacheBytes; n > passedCacheBytes {
		t.Errorf("%d bytes are cached behind all readers", n)
	}
	r.check(g, 1, last+1, 1, size)
}
