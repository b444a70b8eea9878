package wal

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
)

// cachedBuffers has the reusable buffers of a group's cached entries, in the order of the log. The cache counts as
// one user for each entry. A reader becomes a user under the same lock under which it takes the entry.
type cachedBuffers []cachedBuffer

type cachedBuffer struct {
	*largebuf.Buffer
	index uint64
}

// add follows the caching of entries.
func (c *cachedBuffers) add(entries []*raftpb.Entry, buffers largebuf.Set) {
	for _, e := range entries {
		if b := buffers.Find(e.Data); b.IsPooled() {
			b.Retain()
			*c = append(*c, cachedBuffer{b, e.GetIndex()})
		}
	}
}

// positions returns where the buffers of the entries from lo up to hi are.
func (c cachedBuffers) positions(lo, hi uint64) (from, to int) {
	byIndex := func(b cachedBuffer, index uint64) int { return cmp.Compare(b.index, index) }
	from, _ = slices.BinarySearchFunc(c, lo, byIndex)
	to, _ = slices.BinarySearchFunc(c, hi, byIndex)
	return from, to
}

// release follows the eviction of the entries from lo up to hi.
func (c *cachedBuffers) release(lo, hi uint64) {
	from, to := c.positions(lo, hi)
	for _, b := range (*c)[from:to] {
		b.Release()
	}
	if *c = slices.Delete(*c, from, to); len(*c) == 0 {
		*c = nil
	}
}

// share makes a reader a user of the buffers of the entries from lo up to hi. Without a set, it keeps them permanently.
func (c cachedBuffers) share(lo, hi uint64, borrowed *largebuf.Set) {
	from, to := c.positions(lo, hi)
	for _, b := range c[from:to] {
		if borrowed == nil {
			b.Keep()
		} else {
			borrowed.Retain(b.Buffer)
		}
	}
}

// BorrowEntries is CachedEntries for a reader that says when it has finished, so that the entries' buffers can be reused.
// It adds them to borrowed, and the entries' data is valid until the caller releases that set. It returns no entries
// after an error, or if the group's cache has no such buffer. The caller then reads in any other way.
func (l *Log) BorrowEntries(number, lo, hi, maxBytes uint64, borrowed *largebuf.Set) []*raftpb.Entry {
	p, _ := l.index.plan(number, lo, hi, maxBytes, readMode{onlyCached: true, borrowed: borrowed}) // the other read reports it
	l.count.cacheHits.Add(uint64(len(p.cached)))
	return p.cached
}
