package wal

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

// lookedAt counts how often somebody asks for the free space.
type lookedAt struct {
	*memfs.FS
	looks atomic.Int64
}

func (f *lookedAt) Free(dir string) (uint64, error) {
	f.looks.Add(1)
	return f.FS.Free(dir)
}

// The committer looks at the free space now and then, and when much was
// written, but not with every batch; and a disk that others fill is found full
// before it is.
func TestSpaceIsLookedAtNowAndThen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const reserve = 1 << 20
		fs := &lookedAt{FS: memfs.New()}
		l, err := Open(Options{FS: fs, Dir: "/data/wal", SegmentSize: 256 << 10, ReserveBytes: reserve, Entropy: bytes.NewReader([]byte("identity"))})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		l.Start()
		g, err := l.NewGroup()
		if err != nil {
			t.Fatal(err)
		}
		next := uint64(1)
		write := func(size int) error {
			answer := make(chan error, 1)
			l.Submit([]Update{{Group: g, Entries: entries(g, next, next, 1, size)}}, func(err error) { answer <- err })
			err := <-answer
			if err == nil {
				next++
			}
			return err
		}
		looks := func(size, times int) int64 {
			before := fs.looks.Load()
			for range times {
				if err := write(size); err != nil {
					t.Fatal(err)
				}
			}
			return fs.looks.Load() - before
		}
		if n := looks(10, 1); n != 1 {
			t.Fatalf("%d looks for the first batch", n)
		}
		if n := looks(10, 100); n != 0 {
			t.Fatalf("%d looks for 100 batches within %s", n, spaceEvery)
		}
		if n := looks(reserve/spaceShare/4, 8); n < 2 {
			t.Fatalf("%d looks while %d bytes are written", n, 2*reserve/spaceShare)
		}
		time.Sleep(spaceEvery)
		if n := looks(10, 10); n != 1 {
			t.Fatalf("%d looks for 10 batches after %s", n, spaceEvery)
		}
		fs.SetCapacity(fs.Used() + reserve/2) // others have filled it
		time.Sleep(spaceEvery)
		if err := write(10); !errors.Is(err, ErrDiskFull) {
			t.Fatalf("below the reserve: %v", err)
		}
	})
}

// TestFreeSpaceUnknown: a log is asked for its health many times a second. Where the free
// space cannot be told, as on some systems, it says so once.
func TestFreeSpaceUnknown(t *testing.T) {
	t.Parallel()
	var logged bytes.Buffer
	r := newRig(t, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&logged, nil)) })
	for range 2 {
		r.fs.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
			if op == memfs.OpFree {
				return errors.ErrUnsupported
			}
			return nil
		})
		for range 10 {
			if err := r.log.Health(); err != nil {
				t.Fatal(err)
			}
		}
		r.fs.SetFault(nil)
		if err := r.log.Health(); err != nil {
			t.Fatal(err)
		}
	}
	if n := strings.Count(logged.String(), "cannot tell"); n != 2 {
		t.Errorf("said %d times, want it once for each time that it begins:\n%s", n, &logged)
	}
}

// Whoever only wants to know whether the log has failed does not wait for a file system
// that hangs: hosts ask with every tick.
func TestFailureLooksAtNoDisk(t *testing.T) {
	t.Parallel()
	fs := &lookedAt{FS: memfs.New()}
	l, err := Open(Options{FS: fs, Dir: "/data/wal"})
	if err != nil {
		t.Fatal(err)
	}
	before := fs.looks.Load()
	if err := l.Failure(); err != nil || fs.looks.Load() != before {
		t.Errorf("%v, after %d looks at the free space", err, fs.looks.Load()-before)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := l.Failure(); !errors.Is(err, ErrClosed) {
		t.Errorf("a closed log: %v", err)
	}
}
