package wal

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/copycat-replication/copycat/internal/sys/errno"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// dueRecords is how many records of group 1 compactionDue stores.
const dueRecords = 200

func dueRecord(index uint64) []byte { return bytes.Repeat([]byte{byte(index)}, 100<<10) }

// compactionDue makes a store that Badger will compact within a second after it is opened.
func compactionDue(t *testing.T) (dir string) {
	dir = t.TempDir()
	for part := range uint64(2) { // each is a table of level 0, with keys all over
		db, err := badger.Open(badgerOptions(dir).WithNumCompactors(0).WithLogger(nil))
		if err != nil {
			t.Fatal(err)
		}
		var records []ColdRecord
		for i := 1 + part; i <= dueRecords; i += 2 {
			records = append(records, ColdRecord{ColdKey{1, i}, dueRecord(i)})
		}
		if err := errors.Join((&badgerCold{db: db}).Put(records), db.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// onWarning is a log that tells when the gate warns.
type onWarning struct {
	slog.Handler
	told func()
}

func (onWarning) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }

func (o onWarning) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "waits") {
		o.told()
	}
	return nil
}

// eventually waits for something of Badger's, which tells nobody.
func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	limit := time.After(time.Minute)
	for looks := time.Tick(10 * time.Millisecond); !done(); {
		select {
		case <-looks:
		case <-limit:
			t.Fatalf("not within a minute: %s", what)
		}
	}
}

// lateDisk says how much is free when a channel is closed.
type lateDisk struct {
	vfs.OS
	until chan struct{}
}

func (d lateDisk) Free(dir string) (uint64, error) { <-d.until; return d.OS.Free(dir) }

// compactWithoutDescriptors opens a store, and calls f when its compaction has found that the process has none left.
func compactWithoutDescriptors(t *testing.T, f func(*badgerCold)) *badgerCold {
	warned, told := context.WithTimeout(t.Context(), time.Minute)
	defer told()
	disk := lateDisk{until: make(chan struct{})}
	store, err := openBehind(&compactionGate{fs: disk, dir: compactionDue(t), logger: slog.New(onWarning{slog.DiscardHandler, told})}, checkLinkedBadger)
	if err != nil {
		t.Fatal(err)
	}
	c := store.(*badgerCold)
	withDescriptors(t, 0, func() {
		close(disk.until)
		<-warned.Done()
		f(c)
	})
	if errors.Is(warned.Err(), context.DeadlineExceeded) {
		t.Error("the compaction has not waited")
	}
	return c
}

func checkDueRecords(t *testing.T, store ColdStore) {
	t.Helper()
	lost := 0
	for i := uint64(1); i <= dueRecords; i++ {
		if got, err := store.Get(1, i, i+1, math.MaxUint64); err != nil || len(got) != 1 || !bytes.Equal(got[0], dueRecord(i)) {
			lost++
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d records are lost", lost, dueRecords)
	}
	if err := store.Close(); err != nil {
		t.Error(err)
	}
}

// TestCompactionWithoutDescriptors: they come back amid Badger's compaction. Not parallel: the limit is the process's.
func TestCompactionWithoutDescriptors(t *testing.T) {
	long.Medium(t)
	c := compactWithoutDescriptors(t, func(*badgerCold) {})
	eventually(t, "the compaction ends", func() bool { return c.db.Levels()[0].NumTables == 0 })
	checkDueRecords(t, c)
}

// TestCloseBesideACompactionThatWaits: Close does not wait with it, and comes to an end when that does. Not parallel, likewise.
func TestCloseBesideACompactionThatWaits(t *testing.T) {
	long.Medium(t)
	c := compactWithoutDescriptors(t, func(c *badgerCold) {
		if err := c.Close(); !errors.Is(err, ErrDiskFull) {
			t.Errorf("Close: %v", err)
		}
	})
	var again ColdStore
	eventually(t, "the store opens again", func() bool {
		var err error
		if again, err = openBadger(c.dir, nil); err != nil && !errno.InText(err, syscall.EAGAIN) {
			t.Fatal(err) // for which the log would set it aside
		}
		return err == nil
	})
	checkDueRecords(t, again)
}

// TestCompactionWaitsForTheDisk: for bytes, and for an inode; not for a disk that fails.
func TestCompactionWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	creates := func(err error) func(*memfs.FS) {
		return func(m *memfs.FS) { m.SetFault(func(memfs.Op, string, int64, int64) error { return err }) }
	}
	for _, c := range []struct {
		what  string
		cause func(*memfs.FS)
		keys  uint64
		waits bool
	}{
		{"few bytes", func(m *memfs.FS) { m.SetCapacity(coldMargin / 4) }, 1, true},
		{"few bytes, and nothing to write", func(m *memfs.FS) { m.SetCapacity(coldMargin / 4) }, 0, false},
		{"no inode", creates(vfs.ErrNoSpace), 1, true},
		{"an I/O error", creates(syscall.EIO), 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := memfs.New()
			c.cause(disk)
			time.AfterFunc(time.Minute, func() { disk.SetFault(nil); disk.SetCapacity(coldMargin) })
			began := time.Now()
			(&compactionGate{fs: disk, dir: "/", logger: slog.New(slog.DiscardHandler)}).pass(beforeTable, []any{0, c.keys})
			if took := time.Since(began); took >= time.Minute != c.waits {
				t.Errorf("with %s it waits for %s", c.what, took)
			}
		})
	}
}
