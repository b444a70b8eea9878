package kvstate

import (
	"maps"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

// lookup spares gets and overwrites the search of the tree, in which each comparison misses the CPU's cache.
// It indexes cells by the hash of their key, which takes a third less memory than indexing them by the key.
type lookup struct {
	byHash   map[uint32]*cell
	collided map[string]*cell // the cells whose hash another key had when they were added
	peak     int              // the most cells since the maps were made

	newest uint64 // the highest revision that the table has stored
	cloned uint64 // newest at the time of the last Table.Clone

	lent      uint64       // newest at the time of the last Table.borrow
	borrowers atomic.Int64 // that have not released their clones
}

func newLookup() *lookup { return &lookup{byHash: map[uint32]*cell{}, collided: map[string]*cell{}} }

func hashKey(key string) uint32 { return uint32(xxhash.Sum64String(key)) }

// get returns the key's cell, or nil.
func (l *lookup) get(key string) *cell {
	if c := l.byHash[hashKey(key)]; c != nil && c.key == key {
		return c
	}
	return l.collided[key]
}

// getBytes is get without the allocation of a string.
func (l *lookup) getBytes(key []byte) *cell {
	if c := l.byHash[uint32(xxhash.Sum64(key))]; c != nil && c.key == string(key) {
		return c
	}
	return l.collided[string(key)]
}

// mayBeShared reports whether a clone that is still in use may have c. No record in a clone is newer than the clone.
func (l *lookup) mayBeShared(c *cell) bool {
	revision := c.record.Revision()
	return revision <= l.cloned || revision <= l.lent && l.borrowers.Load() > 0
}

// set adds c, or replaces the cell that has its key.
func (l *lookup) set(c *cell) {
	hash := hashKey(c.key)
	if holder := l.byHash[hash]; holder != nil && holder.key != c.key {
		l.collided[c.key] = c
	} else {
		l.byHash[hash] = c
		delete(l.collided, c.key) // the key that it collided with may have been deleted since
	}
	l.peak = max(l.peak, l.len())
}

// delete removes a cell that get has returned. It replaces maps that are mostly empty, because a map never shrinks.
func (l *lookup) delete(c *cell) {
	if hash := hashKey(c.key); l.byHash[hash] == c {
		delete(l.byHash, hash)
	} else {
		delete(l.collided, c.key)
	}
	if l.len() < l.peak/4 {
		l.byHash, l.collided, l.peak = shrink(l.byHash), shrink(l.collided), l.len()
	}
}

func (l *lookup) len() int { return len(l.byHash) + len(l.collided) }

func shrink[K comparable](cells map[K]*cell) map[K]*cell {
	smaller := make(map[K]*cell, len(cells))
	maps.Copy(smaller, cells)
	return smaller
}
