package wal

import (
	"errors"
	"fmt"
	"path"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

// TestUnreadablePageBehindTheEnd: a page that nothing was written to harms no group.
func TestUnreadablePageBehindTheEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, unreadablePageBehindTheEnd)
}

func unreadablePageBehindTheEnd(t *testing.T) {
	r := newRig(t)
	var want []uint64
	for range 5 {
		g := r.group()
		want = append(want, g)
		r.must(Update{Group: g, Entries: entries(g, 1, 3, 1, 50), HardState: hard(1, 1, 3)})
	}
	seg, size, end := r.lastSegment(), r.log.writer.active.size, r.log.writer.active.end
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	t.Logf("the log ends at %d, the page is at %d", end, size-4096)
	r.refuse(seg, size-10)
	r.open()
	r.fs.SetFault(nil)
	if s := r.log.Suspects(); len(s) > 0 {
		t.Fatalf("%d of %d groups are set aside: %+v", len(s), len(want), s[0])
	}
}

// TestUnreadablePageInTheMiddle harms those whose frames it had, and not all groups of the node.
func TestUnreadablePageInTheMiddle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, unreadablePageInTheMiddle)
}

func unreadablePageInTheMiddle(t *testing.T) {
	r := newRig(t)
	for range 8 {
		g := r.group()
		r.must(Update{Group: g, Entries: entries(g, 1, 3, 1, 1000), HardState: hard(1, 1, 3)})
	}
	seg := r.lastSegment()
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	r.refuse(seg, 9000)
	r.open()
	r.fs.SetFault(nil)
	if s := r.log.Suspects(); len(s) > 4 {
		t.Fatalf("%d of 8 groups are set aside: %+v", len(s), s[len(s)-1])
	}
}

// closedLog is a log of some groups, which check finds whole after another start.
func closedLog(t *testing.T) (r *rig, end int64, check func()) {
	r = newRig(t)
	var groups []uint64
	for range 3 {
		g := r.group()
		groups = append(groups, g)
		r.must(Update{Group: g, Entries: entries(g, 1, 3, 1, 1000), HardState: hard(1, 1, 3)})
	}
	end = r.log.writer.active.end
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	return r, end, func() {
		t.Helper()
		r.fs.SetFault(nil)
		r.open()
		for _, g := range groups {
			r.check(g, 1, 3, 1, 1000)
		}
	}
}

// startAndStop opens the log, and closes it.
func (r *rig) startAndStop() error {
	l, err := r.tryOpen()
	if err != nil {
		return err
	}
	return l.Close()
}

// TestOpenWhileTheDiskRefuses: what recovery sets aside, or does not find, is gone for good. So it waits for a
// disk that gives nothing for a moment, and concludes nothing from one that gives nothing at all.
func TestOpenWhileTheDiskRefuses(t *testing.T) {
	t.Parallel()
	for name, refuses := range map[string]func(file string, from, to, end int64) bool{
		"all files":       func(string, int64, int64, int64) bool { return true },
		"the segments":    func(file string, _, _, _ int64) bool { return file != formatName },
		"behind the head": func(_ string, _, to, _ int64) bool { return to > 2*readPage },
		// A file system knows without the disk that the rest is zeros.
		"the little that is written": func(file string, from, _, end int64) bool { return file != formatName && from < end },
	} {
		for _, lasts := range []time.Duration{diskPatience / 2, time.Hour} {
			t.Run(fmt.Sprint(name, " for ", lasts), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					r, end, check := closedLog(t)
					until := time.Now().Add(lasts)
					r.fs.SetFault(func(op memfs.Op, name string, off, n int64) error {
						if op == memfs.OpRead && refuses(path.Base(name), off, off+n, end) && time.Now().Before(until) {
							return syscall.EIO
						}
						return nil
					})
					if err := r.startAndStop(); errors.Is(err, syscall.EIO) != (lasts > diskPatience) || err != nil && lasts < diskPatience {
						t.Errorf("open: %v", err)
					}
					check()
				})
			})
		}
	}
}

// TestOpenThroughTwoHiccups: the second one is waited for like the first.
func TestOpenThroughTwoHiccups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _, check := closedLog(t)
		began := time.Now()
		r.fs.SetFault(func(op memfs.Op, _ string, off, n int64) error {
			if lasts := diskPatience * 3 / 4; op == memfs.OpRead && (time.Since(began) < lasts || off+n > 2*readPage && time.Since(began) < 2*lasts) {
				return syscall.EIO
			}
			return nil
		})
		if err := r.startAndStop(); err != nil {
			t.Error(err)
		}
		check()
	})
}

// TestSegmentThatIsCutShort: a segment has its size before it has its name, so no crash leaves a shorter one. A copy
// that has not ended does. Taken for a torn tail, it would have replicas go on without what they have acknowledged.
func TestSegmentThatIsCutShort(t *testing.T) {
	t.Parallel()
	_, end, _ := closedLog(t)
	for size := end / 2; size < end; size += batchAlign {
		r, _, _ := closedLog(t)
		f, err := r.fs.OpenReadWrite(path.Join(r.opts.Dir, segmentName(1)))
		if err == nil {
			err = errors.Join(f.Truncate(size/batchAlign*batchAlign), f.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
		if r.open(); len(r.log.Groups()) > 0 || len(r.log.Damages()) == 0 {
			t.Fatalf("with %d of %d bytes, %d groups go on; damages: %v", size, end, len(r.log.Groups()), r.log.Damages())
		}
	}
}

// TestBadSectorInAnEmptyLog: the next segment's head says that there is nothing to lose.
func TestBadSectorInAnEmptyLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		g := r.group()
		r.must(Update{Group: g, Meta: []byte("g")})
		r.must(Update{Group: g, Remove: true})
		r.reopen()
		if err := r.log.Close(); err != nil {
			t.Fatal(err)
		}
		r.refuse(segmentName(1), 200) // in the head's page, behind the head
		r.open()
	})
}

// TestOpenOnAMachineThatIsPaused: the machine stands still for an hour while its disk is switched over, which
// refuses a read before that and one behind it.
func TestOpenOnAMachineThatIsPaused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _, check := closedLog(t)
		reads := 0
		r.fs.SetFault(func(op memfs.Op, name string, _, _ int64) error {
			if op != memfs.OpRead || path.Base(name) == formatName {
				return nil
			}
			if reads++; reads == 2 {
				time.Sleep(time.Hour) // the pause
			}
			if reads <= 5 {
				return syscall.EIO
			}
			return nil
		})
		if err := r.startAndStop(); err != nil {
			t.Error(err)
		}
		check()
	})
}
