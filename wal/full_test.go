package wal

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/vfs"
)

func TestDiskFullAndRoomAgain(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.SegmentSize, o.ReserveBytes = 16<<10, 40<<10 })
	g := r.group()
	r.must(Update{Group: g, Entries: entries(g, 1, 2, 1, 10), HardState: hard(1, 1, 2)})
	r.fs.SetCapacity(r.fs.Used() + 30<<10)
	if err := r.try(Update{Group: g, Entries: entries(g, 3, 3, 1, 10)}); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("below the reserve: %v", err)
	}
	if err := r.log.Health(); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("health: %v", err)
	}
	if err := r.try(Update{Group: g, HardState: hard(2, 3, 2)}); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("what was meant to follow a refused update: %v", err)
	}
	if _, err := r.log.State(g); err != nil { // starts over
		t.Fatal(err)
	}
	r.must(Update{Group: g, HardState: hard(2, 3, 2)}) // votes still go
	r.check(g, 1, 2, 1, 10)
	// Not even a segment fits: nothing goes, nothing is lost, nothing is final.
	r.fs.SetCapacity(r.fs.Used())
	var err error
	term := uint64(2)
	for err == nil {
		term++
		err = r.try(Update{Group: g, HardState: hard(term, 3, 2), Meta: make([]byte, 2000)})
	}
	if !errors.Is(err, ErrDiskFull) || errors.Is(err, ErrFailed) {
		t.Fatalf("no room for a segment: %v", err)
	}
	r.reopen() // opens without a segment to write to
	if err := r.try(Update{Group: g, Meta: []byte("m")}); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("after reopen: %v", err)
	}
	r.fs.SetCapacity(0)
	if err := r.log.Health(); err != nil {
		t.Fatalf("health with room: %v", err)
	}
	r.must(Update{Group: g, Entries: entries(g, 3, 5, term, 10)})
	r.reopen()
	if st, err := r.log.State(g); err != nil || st.LastIndex != 5 || st.HardState.GetTerm() != term-1 {
		t.Fatalf("state %+v, %v", st, err)
	}
}

// TestDeadSegmentsGoFromAFullDisk: no new segment fits, and the last one has room for a seal, but not
// for one with the table of all groups.
func TestDeadSegmentsGoFromAFullDisk(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.SegmentSize = 16 << 10 })
	dead, last := r.group(), uint64(0)
	for len(r.log.index.order) < 4 {
		last++
		r.must(Update{Group: dead, Entries: entries(dead, last, last, 1, 1000)})
	}
	r.fs.SetCapacity(r.fs.Used())
	for s := r.log.writer.active; s.size-s.end > 800; {
		r.must(Update{Group: r.group(), HardState: hard(1, 1, 0)})
	}
	r.must(Update{Group: dead, Remove: true})
	r.reclaimAll()
	if n := len(r.log.index.order); n > 1 {
		t.Errorf("%d segments are left", n)
	}
}

// TestNoNewFile: a new segment cannot be made although there is space: the process has no
// descriptor left, or none for the directory, or the disk has no inode, or a quota is used up.
// Nothing is final: when files can be made again, the log goes on, and until then it says so,
// and is not asked to try all the time.
func TestNoNewFile(t *testing.T) {
	t.Parallel()
	for _, want := range []struct {
		op    memfs.Op
		cause error
	}{{memfs.OpCreate, syscall.EMFILE}, {memfs.OpOpen, syscall.EMFILE}, {memfs.OpCreate, vfs.ErrNoSpace}, {memfs.OpPreallocate, vfs.ErrNoSpace}} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, func(o *Options) { o.SegmentSize = 16 << 10 })
			g := r.group()
			r.fs.SetFault(func(op memfs.Op, name string, _, _ int64) error {
				if op == want.op {
					return want.cause
				}
				return nil
			})
			next, err := uint64(1), error(nil)
			for ; err == nil; next++ {
				err = r.try(Update{Group: g, Entries: entries(g, next, next, 1, 1000)})
			}
			next--
			for _, err := range []error{err, r.log.Health()} {
				if !errors.Is(err, ErrDiskFull) || !errors.Is(err, want.cause) || errors.Is(err, ErrFailed) {
					t.Fatalf("%s fails with %v: %v", want.op, want.cause, err)
				}
			}
			r.fs.SetFault(nil)
			time.Sleep(starvedTime)
			if err := r.log.Health(); err != nil {
				t.Fatalf("when files can be made again: %v", err)
			}
			if _, err := r.log.State(g); err != nil { // starts over
				t.Fatal(err)
			}
			r.must(Update{Group: g, Entries: entries(g, next, next, 1, 1000)})
			r.reopen()
			r.check(g, 1, next, 1, 1000)
		})
	}
}

// TestDirectoryWithoutDescriptor: somebody else takes the last descriptors between the moment when
// a segment got its name, or was freed, and that when the directory is opened to be synced. The log
// waits for one: it does not fail for good, and leaves no file behind.
func TestDirectoryWithoutDescriptor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRolling(t)
		wants := 0
		r.fs.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
			if op == memfs.OpSyncDir {
				if wants++; wants%4 != 0 {
					return syscall.EMFILE
				}
			}
			return nil
		})
		r.fill(5)
		r.fs.SetFault(nil)
		if files, known := len(r.spareFiles()), len(r.log.spares.files); files != known {
			t.Errorf("%d spare files, the log knows of %d", files, known)
		}
		r.reopen()
		r.whole()
	})
}

// TestRefusedUpdateComesFirst: what a group submitted before it heard that
// the disk is full is not made durable before what was refused.
func TestRefusedUpdateComesFirst(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.ReserveBytes = 200 << 10 })
	g, other := r.group(), r.group()
	r.must(Update{Group: g, Entries: entries(g, 1, 2, 1, 10)}, Update{Group: other, Meta: []byte("o")})
	first := Update{Group: g, Entries: entries(g, 3, 4, 2, 10), HardState: hard(2, 1, 2)}
	second := Update{Group: g, Entries: entries(g, 5, 5, 2, 10), HardState: hard(3, 1, 4)}
	r.fs.SetCapacity(r.fs.Used() + 100<<10)
	if err := r.try(first); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("first: %v", err)
	}
	r.fs.SetCapacity(0)
	if err := r.try(second); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("second before first: %v", err)
	}
	r.must(Update{Group: other, HardState: hard(1, 1, 0)})
	r.must(first)
	r.must(second)
	r.check(g, 3, 5, 2, 10)
}

// TestNumbersAfterAFullDisk opens a log that has no groups on a full disk: when
// there is room again, it gives out numbers, although nobody has anything to
// write.
func TestNumbersAfterAFullDisk(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.SegmentSize, o.ReserveBytes = 16<<10, 40<<10 })
	r.fs.SetCapacity(r.fs.Used())
	r.reopen()
	if _, err := r.log.NewGroup(); !errors.Is(err, ErrDiskFull) || !strings.Contains(err.Error(), "40960 bytes are free in "+r.opts.Dir) {
		t.Fatalf("on a full disk: %v, want ErrDiskFull, with how much must be free and where", err)
	}
	r.fs.SetCapacity(0)
	if _, err := r.log.NewGroup(); err != nil && !errors.Is(err, ErrNoNumbers) {
		t.Fatal(err)
	}
	if _, err := r.log.Flush(); err != nil {
		t.Fatal(err)
	}
	r.must(Update{Group: r.group(), Meta: []byte("m")})
}

// pinnedByAQuietGroup is a log on a full disk: a quiet group needs a little of the oldest segment, and keeps
// with it those behind, which a busy group has written. It returns the busy one, and its next entry.
// So many entries of the quiet one are beyond the commit index that it has stored.
func pinnedByAQuietGroup(t *testing.T, compacted bool, beyond uint64) (*rig, uint64, Update) {
	r := newRig(t, func(o *Options) { o.SegmentSize, o.ReserveBytes, o.HotBytes = 16<<10, 48<<10, 512<<10 })
	quiet, busy := r.group(), r.group()
	r.must(Update{Group: quiet, Entries: entries(quiet, 1, 3+beyond, 1, 1000), HardState: hard(1, 1, 3)})
	const last = 150
	for i := uint64(1); i <= last; i++ {
		r.must(Update{Group: busy, Entries: entries(busy, i, i, 1, 1000), HardState: hard(1, 1, i)})
	}
	if compacted {
		r.must(Update{Group: busy, Compact: &Mark{last, 1}})
	}
	r.fs.SetCapacity(r.fs.Used() + 30<<10)
	next := Update{Group: busy, Entries: entries(busy, last+1, last+1, 1, 1000)}
	if err := r.try(next); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("below the reserve: %v", err)
	}
	t.Cleanup(func() { r.check(quiet, 1, 3+beyond, 1, 1000) })
	return r, busy, next
}

// TestQuietGroupOnAFullDisk: nothing can go cold on a full disk, so what a quiet group needs moves to the
// newest segment, when that frees room.
func TestQuietGroupOnAFullDisk(t *testing.T) {
	t.Parallel()
	for _, beyond := range []uint64{0, 9} { // a group that falls quiet has not stored its last commit index
		r, _, next := pinnedByAQuietGroup(t, true, beyond)
		r.reclaimAll()
		r.must(next)
	}
}

// TestCompactionOnAFullDisk: what is compacted while the disk is full is freed too, without a call.
func TestCompactionOnAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, busy, next := pinnedByAQuietGroup(t, false, 0)
		r.log.Start()
		synctest.Wait()
		answer := make(chan error, 1)
		write := func(u Update) error {
			r.log.Submit([]Update{u}, func(err error) { answer <- err })
			return <-answer
		}
		if err := write(next); !errors.Is(err, ErrDiskFull) {
			t.Fatalf("before the compaction: %v", err)
		}
		if _, err := r.log.State(busy); err != nil { // starts over
			t.Fatal(err)
		}
		if err := write(Update{Group: busy, Compact: &Mark{150, 1}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(spareTime)
		synctest.Wait()
		if err := write(next); err != nil {
			t.Fatalf("after the compaction: %v", err)
		}
	})
}

// TestNeededLogOnAFullDisk: a log that is needed is not moved around when the disk is full: that frees nothing.
func TestNeededLogOnAFullDisk(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.SegmentSize, o.ReserveBytes, o.HotBytes = 16<<10, 48<<10, 16<<20 })
	g := r.group()
	for i := uint64(1); i <= 1000; i++ {
		r.must(Update{Group: g, Entries: entries(g, i, i, 1, 1500), HardState: hard(1, 1, i)})
	}
	r.fs.SetCapacity(r.fs.Used() + 40<<10)
	if err := r.log.Health(); !errors.Is(err, ErrDiskFull) {
		t.Fatal(err)
	}
	r.reclaimAll()
	if n := r.log.Stats().SegmentsFreed; n > 0 {
		t.Errorf("%d segments were emptied", n)
	}
}

// TestRoomyDisk: what is needed stays in the segments for longer while the disk has room, and moves when
// somebody else needs it.
func TestRoomyDisk(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(o *Options) { o.SegmentSize, o.HotBytes, o.RoomyBytes, o.CacheBytes = 16<<10, 64<<10, 128<<10, 1 })
	g := r.group()
	last := uint64(0)
	write := func(until int64) {
		for r.log.Stats().SegmentBytes < until {
			last++
			r.must(Update{Group: g, Entries: entries(g, last, last, 1, 1000), HardState: hard(1, 1, last)})
			r.reclaimAll()
		}
	}
	write(176 << 10)
	if n := r.log.Stats().ColdMoved; n > 0 {
		t.Fatalf("%d entries moved, with room for all", n)
	}
	r.fs.SetCapacity(r.fs.Used() + 80<<10)
	r.log.space.check()
	r.reclaimAll()
	if s := r.log.Stats(); s.ColdMoved == 0 || s.SegmentBytes > 64<<10+20<<10+16<<10 {
		t.Errorf("with 80 KiB free: %d entries moved, segments hold %d KiB", s.ColdMoved, s.SegmentBytes>>10)
	}
	r.check(g, 1, last, 1, 1000)
}

// TestLastRoomIsNotCarriedAway: the disk has no room for another segment, nor has the newest one for what is needed
// of the oldest. To move some of it would free nothing, and take the room of votes and compactions.
func TestLastRoomIsNotCarriedAway(t *testing.T) {
	t.Parallel()
	const segment, entry = 4 * carryStep, carryStep / 4
	r := newRig(t, func(o *Options) { o.SegmentSize, o.ReserveBytes, o.HotBytes = segment, 3*segment, 32*segment })
	quiet, busy := r.group(), r.group()
	for i := uint64(1); i <= 12; i++ {
		r.must(Update{Group: quiet, Entries: entries(quiet, i, i, 1, entry)})
	}
	for i := uint64(1); len(r.log.index.order) < 9 || r.log.writer.active.end < segment/2; i++ {
		r.must(Update{Group: busy, Entries: entries(busy, i, i, 1, entry), HardState: hard(1, 1, i), Compact: &Mark{i - 1, 1}})
	}
	r.fs.SetCapacity(r.fs.Used())
	r.log.space.check()
	before := r.log.writer.active.end
	if _, err := r.log.Reclaim(); err != nil || r.log.writer.active.end != before {
		t.Errorf("%d bytes are moved: %v", r.log.writer.active.end-before, err)
	}
}
