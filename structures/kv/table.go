package kv

import (
	"iter"

	"github.com/google/btree"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// degree trades the depth of a tree against the bytes copied by the first write after a clone.
const degree = 16

// record is one version of a key. It never changes once a reader can see it.
type record struct {
	value                      []byte
	revision, created, version uint64
	expires                    int64 // Unix nanoseconds; 0: never
	session                    copycat.SessionID
}

// revisionOrZero returns 0 for an absent key's nil record.
func (r *record) revisionOrZero() uint64 {
	if r == nil {
		return 0
	}
	return r.revision
}

func (r *record) digest(key string) base.Digest {
	return base.Hash(key, r.value, r.revision, r.created, r.version, uint64(r.expires), uint64(r.session))
}

type item struct {
	key    string
	record *record
}

// table is an ordered copy-on-write map from keys to records. A nil record means an absent key.
type table struct{ tree *btree.BTreeG[item] }

func newTable() table {
	return table{btree.NewG(degree, func(a, b item) bool { return a.key < b.key })}
}

// clone takes constant time. It counts as a write to t.
func (t table) clone() table { return table{t.tree.Clone()} }

func (t table) len() int { return t.tree.Len() }

func (t table) get(key string) *record {
	it, _ := t.tree.Get(item{key: key})
	return it.record
}

func (t table) set(key string, r *record) (old *record) {
	it, _ := t.tree.ReplaceOrInsert(item{key, r})
	return it.record
}

func (t table) delete(key string) (old *record) {
	it, _ := t.tree.Delete(item{key: key})
	return it.record
}

// ascend iterates over s in key order. The table must not change meanwhile.
func (t table) ascend(s Span) iter.Seq2[string, *record] {
	return func(yield func(string, *record) bool) {
		t.tree.AscendGreaterOrEqual(item{key: s.Start}, func(it item) bool {
			return s.contains(it.key) && yield(it.key, it.record)
		})
	}
}

// descend is ascend in reverse.
func (t table) descend(s Span) iter.Seq2[string, *record] {
	return func(yield func(string, *record) bool) {
		visit := func(it item) bool { return it.key == s.End || s.contains(it.key) && yield(it.key, it.record) }
		if s.End == "" {
			t.tree.Descend(visit)
		} else {
			t.tree.DescendLessOrEqual(item{key: s.End}, visit)
		}
	}
}

// summarize returns the number of keys in s and their highest revision.
func (t table) summarize(s Span) (count, newest uint64) {
	for _, r := range t.ascend(s) {
		count, newest = count+1, max(newest, r.revision)
	}
	return count, newest
}
