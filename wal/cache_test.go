package wal

import "testing"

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
