package wal

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

func (r *rig) mustClose() {
	r.t.Helper()
	if err := r.log.Close(); err != nil {
		r.t.Fatal(err)
	}
}

// The mark falls into a chunk. One entry has several pieces, and is larger than Badger's threshold for its value log.
func TestEraseFromBadger(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, place := range []string{".mem", ".sst"} {
		r, kept, open := badgerLog(t)
		g := open().group()
		r.must(secrets(g, 1, 699, 50), secrets(g, 700, 700, 2<<20))
		r.must(Update{Group: g, Entries: entries(g, 701, 800, 1, 50), HardState: hard(1, 1, 800)})
		r.goCold(g)
		r.must(Update{Group: g, Compact: &Mark{700, 1}})
		if place == ".sst" {
			r.mustClose()
			open()
		}
		r.expectSecretIn(place)
		r.expectErasure(r.requestErasure(g, 700))
		for range 2 {
			r.check(g, 701, 800, 1, 50)
			r.check(kept, 1, 50, 1, 500)
			r.mustClose()
			open()
		}
	}
}

// An earlier process has deleted the records, which only hides them.
func TestEraseDeletedRecordsFromBadger(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for _, removes := range []bool{false, true} {
		r, kept, open := badgerLog(t)
		g := open().group()
		r.must(secrets(g, 1, 300, 500))
		r.goCold(g)
		r.must(Update{Group: g, Compact: &Mark{300, 1}, Remove: removes})
		r.reclaimAll()
		r.mustClose()
		open().expectSecretIn(".sst")
		if removes {
			r.expectErasure(r.log.EraseRemoved())
		} else {
			r.expectErasure(r.requestErasure(g, 300))
		}
		r.check(kept, 1, 50, 1, 500)
	}
}

func TestErasureBesideAFailedBadger(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	r, cold, open := badgerLog(t)
	hot := open().group()
	r.must(secrets(hot, 1, 2, 100))
	r.must(Update{Group: hot, Compact: &Mark{2, 1}}, Update{Group: cold, Compact: &Mark{10, 1}})
	failure := r.log.cold.fail(errors.New("injected"))
	stuck, other := r.requestErasure(cold, 10), r.requestErasure(hot, 2)
	if err := r.work(stuck, func() {}); !errors.Is(err, failure) {
		t.Errorf("an erasure of cold entries: %v", err)
	}
	r.expectErasure(other)
}

// Badger rewrites only the tables near the erased group, and serves reads meanwhile.
func TestEraseFromALargeBadger(t *testing.T) {
	long.Only(t)
	t.Parallel()
	r, _, open := badgerLog(t)
	r.opts.SegmentSize = 4 << 20
	g, large := open().group(), r.group()
	r.must(secrets(g, 1, 100, coldEntryBytes))
	r.writeCold(large, 1000*coldEntryBytes)
	r.must(Update{Group: g, Compact: &Mark{100, 1}})
	r.mustClose()
	open().expectSecretIn(".sst")
	tables, err := filepath.Glob(filepath.Join(r.opts.Dir, coldDirectoryName, "*.sst"))
	if err != nil {
		t.Fatal(err)
	}
	var reader sync.WaitGroup
	var done atomic.Bool
	reader.Go(func() {
		for i := uint64(0); !done.Load(); i++ {
			if _, err := r.log.Entries(large, 1+i%900, 2+i%900, math.MaxUint64); err != nil {
				t.Error(err)
				return
			}
		}
	})
	e := r.requestErasure(g, 100)
	err = r.work(e, func() {})
	done.Store(true)
	if reader.Wait(); err != nil {
		t.Fatal(err)
	}
	r.expectErasure(e)
	var untouched int64
	for _, name := range tables {
		if info, err := os.Stat(name); err == nil {
			untouched += info.Size()
		}
	}
	if all := r.tableBytes(); untouched < all/2 {
		t.Errorf("only %d of %d bytes of tables were not rewritten", untouched, all)
	}
	r.check(large, 1, 1000, 1, coldEntryBytes)
}

func TestErasureSparesGroupsThatRecoveryMayHaveLost(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	lost, removed := r.group(), r.group()
	r.must(secrets(removed, 1, 1, 100))
	r.log.reclaimer.planSweep(true)
	r.must(Update{Group: removed, Remove: true})
	for number, want := range map[uint64]uint64{lost: 0, removed: math.MaxUint64, r.group(): math.MaxUint64} {
		if got := r.log.index.deadThrough(0, number); got != want {
			t.Errorf("group %d is erased through %d, want %d", number, got, want)
		}
	}
}

func TestBlocksCoverARangeAndNothingBehindIt(t *testing.T) {
	t.Parallel()
	for _, r := range []coldRange{{7, 1, 1}, {7, 1, 255}, {7, 1, 256}, {7, 300, 70000}, {7, 65535, 65536}, {7, 9, math.MaxUint64}} {
		blocks := r.blocks()
		covers := func(k ColdKey) bool {
			for _, b := range blocks {
				if bytes.HasPrefix(coldKey(k, 3), b.prefix()) {
					return true
				}
			}
			return false
		}
		for i := r.first; i <= min(r.last+300, 80000); i++ {
			if covers(ColdKey{7, i}) != (i <= r.last) {
				t.Fatalf("%v: wrong for index %d", r, i)
			}
		}
		if !covers(ColdKey{7, r.last}) || covers(ColdKey{6, r.first}) || covers(ColdKey{8, r.first}) {
			t.Errorf("%v: wrong for its last index, or for another group", r)
		}
	}
}
