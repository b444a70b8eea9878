package kvstate

import (
	"iter"

	"github.com/google/btree"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// degree trades the depth of a tree against the bytes copied by the first write after a clone.
const degree = 16

// Record is one version of a key. It never changes once a reader can see it.
type Record struct {
	Value                      []byte
	Revision, Created, Version uint64
	Expires                    int64 // Unix nanoseconds; 0: never
	Session                    copycat.SessionID
	Lease                      uint64
}

// RevisionOrZero returns 0 for an absent key's nil record.
func (r *Record) RevisionOrZero() uint64 {
	if r == nil {
		return 0
	}
	return r.Revision
}

func (r *Record) digest(key string) base.Digest {
	d := base.Hash(key, r.Value, r.Revision, r.Created, r.Version, uint64(r.Expires), uint64(r.Session))
	if r.Lease != 0 {
		d += base.Hash(key, nil, r.Lease)
	}
	return d
}

type item struct {
	key    string
	record *Record
}

// Table is an ordered copy-on-write map from keys to records. A nil record means an absent key.
type Table struct{ tree *btree.BTreeG[item] }

func newTable() Table {
	return Table{btree.NewG(degree, func(a, b item) bool { return a.key < b.key })}
}

// Clone takes constant time. It counts as a write to t.
func (t Table) Clone() Table { return Table{t.tree.Clone()} }

// Len returns the number of keys.
func (t Table) Len() int { return t.tree.Len() }

// Get returns the key's record, or nil.
func (t Table) Get(key string) *Record {
	it, _ := t.tree.Get(item{key: key})
	return it.record
}

// Set returns the record that it replaces, or nil.
func (t Table) Set(key string, r *Record) (old *Record) {
	it, _ := t.tree.ReplaceOrInsert(item{key, r})
	return it.record
}

// Delete returns the record that it removes, or nil.
func (t Table) Delete(key string) (old *Record) {
	it, _ := t.tree.Delete(item{key: key})
	return it.record
}

// Ascend iterates over s in key order. The table must not change meanwhile.
func (t Table) Ascend(s Span) iter.Seq2[string, *Record] {
	return func(yield func(string, *Record) bool) {
		t.tree.AscendGreaterOrEqual(item{key: s.Start}, func(it item) bool {
			return s.Contains(it.key) && yield(it.key, it.record)
		})
	}
}

// Descend is ascend in reverse.
func (t Table) Descend(s Span) iter.Seq2[string, *Record] {
	return func(yield func(string, *Record) bool) {
		visit := func(it item) bool { return it.key == s.End || s.Contains(it.key) && yield(it.key, it.record) }
		if s.End == "" {
			t.tree.Descend(visit)
		} else {
			t.tree.DescendLessOrEqual(item{key: s.End}, visit)
		}
	}
}

// Count returns the number of keys in s.
func (t Table) Count(s Span) (count uint64) {
	for range t.Ascend(s) {
		count++
	}
	return count
}

// Span selects the keys from Start up to but excluding End. An empty End means no upper bound.
type Span struct{ Start, End string }

// Contains reports whether s selects key.
func (s Span) Contains(key string) bool { return key >= s.Start && (s.End == "" || key < s.End) }
