package wal

import (
	"bytes"
	"math"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
)

// appendReusable appends an entry whose buffer has the cache as its only user. It returns whether the bytes are still there.
func (r *rig) appendReusable(group, index, term uint64) (isIntact func() bool) {
	e := entry(group, index, term, largebuf.MinBytes)
	want, buffer := e.Data, (&largebuf.Pool{Overwrite: true}).Copy(e.Data)
	e.Data = buffer.Bytes()
	r.must(Update{Group: group, Entries: []*raftpb.Entry{e}, Buffers: largebuf.Set{buffer}})
	buffer.Release()
	return func() bool { return bytes.Equal(e.Data, want) }
}

func TestCacheReleasesTheBufferOfEachEntryThatLeavesIt(t *testing.T) {
	t.Parallel()
	for name, evict := range map[string]func(r *rig, group uint64){
		"dropped":     func(r *rig, g uint64) { r.log.DropCache(g) },
		"overwritten": func(r *rig, g uint64) { r.must(Update{Group: g, Entries: entries(g, 1, 1, 2, 10)}) },
		"compacted":   func(r *rig, g uint64) { r.must(Update{Group: g, Compact: &Mark{Index: 1, Term: 1}}) },
		"removed":     func(r *rig, g uint64) { r.must(Update{Group: g, Remove: true}) },
	} {
		r := newRig(t)
		g := r.group()
		isIntact := r.appendReusable(g, 1, 1)
		if !isIntact() {
			t.Fatal("the buffer of a cached entry was released")
		}
		if evict(r, g); isIntact() {
			t.Errorf("%s: the entry's buffer was not released", name)
		}
	}
}

func TestBufferStaysForEachReaderOfTheCache(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	g := r.group()
	var isIntact []func() bool
	for index := range uint64(5) {
		isIntact = append(isIntact, r.appendReusable(g, index+1, 1))
	}
	for i, read := range []func(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error){r.log.Entries, r.log.EntriesOnce, r.log.CachedEntries} {
		if _, err := read(g, uint64(i+1), uint64(i+2), math.MaxUint64); err != nil {
			t.Fatal(err)
		}
	}
	var borrowed largebuf.Set
	if got := r.log.BorrowEntries(g, 4, 6, 1, &borrowed); len(got) != 1 {
		t.Fatalf("%d entries were lent, want 1", len(got))
	}
	expect := func(when string, intact int) {
		for i := range isIntact {
			if isIntact[i]() != (i < intact) {
				t.Errorf("%s: entry %d is intact: %v", when, i+1, isIntact[i]())
			}
		}
	}
	r.log.DropCache(g)
	expect("while an entry is borrowed", 4)
	borrowed.Release()
	expect("afterwards", 3)
	r.check(g, 1, 5, 1, largebuf.MinBytes)
}
