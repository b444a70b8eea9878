package wal

import (
	"os"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestMemtableFitsTheMemoryLimit: a process with a low limit gets small memtables, unless it would have to
// replay a larger one that a crash has left.
func TestMemtableFitsTheMemoryLimit(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const low, high = 112 << 20, 1 << 30
	open := func(dir string, limit, want int64) *badgerCold {
		t.Helper()
		db, err := badger.Open(fitToMemory(badgerOptions(dir).WithLogger(nil), limit))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = db.Close() })
		if got := db.Opts().MemTableSize; got != want {
			t.Errorf("with a limit of %d, a memtable has %d bytes, want %d", limit, got, want)
		}
		return &badgerCold{db: db}
	}
	for _, c := range []struct{ limit, memtable int64 }{{low, smallMemtable}, {high, coldMemtable}} {
		dir, crashed := t.TempDir(), t.TempDir()
		record := make([]byte, 4*coldPiece)
		if err := open(dir, c.limit, c.memtable).Put([]ColdRecord{{ColdKey{1, 1}, record}}); err != nil {
			t.Fatal(err)
		}
		if err := os.CopyFS(crashed, os.DirFS(dir)); err != nil {
			t.Fatal(err)
		}
		if got, err := open(crashed, low, c.memtable).Get(1, 1, 2, 1); err != nil || len(got) != 1 || len(got[0]) != len(record) {
			t.Errorf("after a crash with a limit of %d: %d records, %v", c.limit, len(got), err)
		}
	}
}
