package wal

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

// TestTornBatchBehindARottenHead: a batch that was dropped for its tear stays in its file, where
// the disk was full. When the head of the next segment rots, the torn one must not pass for the
// one with its number that was written there.
func TestTornBatchBehindARottenHead(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.ReserveBytes = 1 })
	a, b := r.group(), r.group()
	r.must(Update{Group: a, Entries: entries(a, 1, 1, 1, 10), HardState: hard(1, 1, 0)})
	r.must(Update{Group: b, HardState: hard(1, 1, 0)})
	start := r.log.writer.active.end
	r.fs.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
		if op == memfs.OpSync {
			return errors.New("injected")
		}
		return nil
	})
	c := r.group()
	answered := func(error) {}
	r.log.Submit([]Update{{Group: a, Entries: entries(a, 2, 2, 1, 10)}}, answered)
	r.log.Submit([]Update{{Group: c, Entries: entries(c, 1, 1, 1, 10000)}}, answered)
	_, _ = r.log.Flush()
	old := r.log
	r.fs = r.fs.CrashClone(func(u memfs.Unsynced) memfs.Fate {
		if u.Kind == memfs.UnsyncedPage && u.Off <= start {
			return memfs.Landed
		}
		return memfs.Fate{}
	})
	_ = old.Close()
	r.open()
	next := r.lastSegment()
	r.must(Update{Group: b, HardState: hard(7, 3, 0)}) // a vote
	r.must(Update{Group: a, HardState: hard(2, 1, 0)})
	r.fs = r.fs.CrashClone(memfs.LoseAll)
	r.flip(next, 20) // in the head
	r.open()
	aside := map[uint64]bool{}
	for _, s := range r.log.Suspects() {
		aside[s.Group] = true
		t.Logf("aside: %d %s", s.Group, s.Why)
	}
	t.Logf("damages %v", r.log.Damages())
	if st, err := r.log.State(b); !aside[b] && (err != nil || st.HardState.GetVote() != 3) {
		t.Errorf("the vote of b is gone: %+v %v %v", st, st.HardState, err)
	}
	if last, err := r.log.LastIndex(a); !aside[a] && (err != nil || last != 1) {
		t.Errorf("an entry of a that was dropped is back: last index %d, %v", last, err)
	}
}

// TestSuspectKeepsItsName also when the segments with its frames are freed.
func TestSuspectKeepsItsName(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a, b := r.group(), r.group()
	at := r.log.writer.active.end
	r.must(Update{Group: a, Meta: []byte("who a is"), HardState: hard(4, 2, 0)})
	r.must(Update{Group: a, Entries: entries(a, 1, 3, 4, 50), Meta: []byte("who a is, with a snapshot")})
	r.must(Update{Group: b, Entries: entries(b, 1, 3, 1, 50), HardState: hard(1, 1, 3)})
	seg := r.lastSegment()
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	r.flip(seg, at+batchHeaderSize+frameHeaderSize+3)
	r.open()
	s := r.log.Suspects()
	if len(s) != 1 || string(s[0].Meta) != "who a is, with a snapshot" {
		t.Fatalf("suspects %+v", s)
	}
	r.log.opts.HotBytes = -1 << 20
	for i := 0; r.log.index.order[0].name == seg; i++ {
		if _, err := r.log.Reclaim(); err != nil || i > 100 {
			t.Fatal(i, err)
		}
	}
	r.reopen()
	if s := r.log.Suspects(); len(s) != 1 || string(s[0].Meta) != "who a is, with a snapshot" {
		t.Fatalf("after reclaim and reopen: %+v", s)
	}
}

// TestTailLeavesTheCache: what recovery has accepted, and the disk does not have, since a sync failed
// before, is written again as it was read.
func TestTailLeavesTheCache(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	g := r.group()
	r.must(Update{Group: g, Entries: entries(g, 1, 2, 1, 10)})
	off := r.log.writer.active.end
	seg := r.lastSegment()
	before := r.content(seg)
	r.fs.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
		if op == memfs.OpSync {
			return errors.New("injected")
		}
		return nil
	})
	if err := r.try(Update{Group: g, Entries: entries(g, 3, 4, 1, 9000)}); !errors.Is(err, ErrFailed) {
		t.Fatal(err)
	}
	r.fs.SetFault(nil)
	_ = r.log.Close()
	evicted := false
	r.fs.SetFault(func(op memfs.Op, name string, at, n int64) error {
		if op == memfs.OpRead && strings.HasSuffix(name, seg) && at == off && !evicted {
			evicted = true // the page is clean, as a failed sync leaves it: the disk has what was there before
			f, err := r.fs.OpenReadWrite(path.Join(r.opts.Dir, seg))
			if err != nil {
				t.Error(err)
				return nil
			}
			_, _ = f.WriteAt(before[8192:12288], 8192)
			_ = f.Close()
		}
		return nil
	})
	r.open()
	r.fs.SetFault(nil)
	last, err := r.log.LastIndex(g)
	t.Logf("evicted %v; after open, last index %d, %v", evicted, last, err)
	r.crash(memfs.LoseAll)
	if s := r.log.Suspects(); len(s) > 0 {
		t.Fatalf("%+v", s)
	}
	if now, err := r.log.LastIndex(g); err != nil || now != last {
		t.Fatalf("last index was %d when the log opened, and is %d, %v", last, now, err)
	}
}

// TestNumberDuringClose: a number that is given out while the log closes is not given out again.
func TestNumberDuringClose(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.must(Update{Group: r.group(), Meta: []byte("m")})
	var given []uint64
	r.fs.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
		if op == memfs.OpSync {
			if n, err := r.log.NewGroup(); err == nil {
				given = append(given, n)
			}
		}
		return nil
	})
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	r.fs.SetFault(nil)
	r.open()
	if n := r.group(); slices.Contains(given, n) {
		t.Fatalf("number %d was given out by the life before: %v", n, given)
	}
}

// TestRemoveWithoutDescriptor: that the directory cannot be opened for a moment is no failure of the log.
func TestRemoveWithoutDescriptor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, func(o *Options) { o.SegmentSize = 16 << 10 })
		g := r.group()
		for i := uint64(1); len(r.log.index.order) < 4; i++ {
			r.must(Update{Group: g, Entries: entries(g, i, i, 1, 1000), HardState: hard(1, 1, i)})
			if i > 2 {
				r.must(Update{Group: g, Compact: &Mark{i - 1, 1}})
			}
		}
		r.fs.SetFault(func(op memfs.Op, name string, _, _ int64) error {
			if op == memfs.OpSyncDir { // OS.SyncDir opens the directory
				return &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
			}
			return nil
		})
		var err error
		for more := true; more && err == nil; {
			more, err = r.log.Reclaim()
		}
		t.Logf("%d segments, reclaim: %v", len(r.log.index.order), err)
		r.fs.SetFault(nil)
		if err := r.log.Health(); err != nil {
			t.Fatalf("with descriptors again: %v", err)
		}
		r.reclaimAll()
		if files := r.spareFiles(); len(files) != len(r.log.spares.files) {
			t.Errorf("%v are there, and the log knows of %d", files, len(r.log.spares.files))
		}
	})
}

// TestColdFailureKeepsNoDeadSegments: segments that nobody needs go, whatever the cold store says.
func TestColdFailureKeepsNoDeadSegments(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.SegmentSize, o.HotBytes, o.CacheBytes = 16<<10, 32<<10, 1 })
	g := r.group()
	r.must(Update{Group: g, Entries: entries(g, 1, 50, 1, 100), HardState: hard(1, 1, 40)})
	r.goCold(g)
	_ = r.log.cold.fail(errors.New("injected"))
	r.must(Update{Group: g, Compact: &Mark{40, 1}}) // what is cold is not needed any more
	busy := r.group()
	var last error
	for i := uint64(1); i <= 500; i++ {
		r.must(Update{Group: busy, Entries: entries(busy, i, i, 1, 2000), HardState: hard(1, 1, i)})
		r.must(Update{Group: busy, Compact: &Mark{i, 1}})
		for more := true; more && last == nil; {
			more, last = r.log.Reclaim()
		}
		last = nil
	}
	_, last = r.log.Reclaim()
	if s := r.log.Stats(); s.Segments > 10 {
		t.Fatalf("%d segments, of which nobody needs more than two: %v", s.Segments, last)
	}
}
