package wal

import (
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// spoilSector overwrites one sector of a table, and returns the table's former contents.
func spoilSector(t *testing.T, name string, sector int) (intact []byte) {
	t.Helper()
	intact, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	spoiled := bytes.Clone(intact)
	copy(spoiled[sector*512:], bytes.Repeat([]byte{0xff}, 512))
	if err := os.WriteFile(name, spoiled, 0o600); err != nil {
		t.Fatal(err)
	}
	return intact
}

func (r *rig) coldTables() []string {
	r.t.Helper()
	names, err := filepath.Glob(filepath.Join(r.opts.Dir, coldDirectoryName, "*.sst"))
	if err != nil || len(names) == 0 {
		r.t.Fatalf("no tables: %v", err)
	}
	return names
}

func (r *rig) compactors() int { return r.log.cold.store.(*badgerCold).db.Opts().NumCompactors }

func TestBadSectorIsNeverCompacted(t *testing.T) {
	t.Parallel()
	r, g, open := badgerLog(t)
	table := r.coldTables()[0]
	spoilSector(t, table, 1)
	for range 2 {
		open()
		if _, err := r.log.Entries(g, 1, 51, math.MaxUint64); !errors.As(err, new(*DamageError)) {
			t.Errorf("a read of the bad block returns %v", err)
		}
		for more := true; more; {
			more, _ = r.log.Reclaim() // Faults has the error
		}
		if cause := r.log.Faults().Cold; !errors.Is(cause, errTable) || !strings.Contains(cause.Error(), table) {
			t.Errorf("the fault is %v", cause)
		}
		if n := r.compactors(); n != 0 {
			t.Errorf("%d compactors run", n)
		}
		r.check(g, 15, 50, 1, 500)
		if err := r.log.Close(); err != nil {
			t.Fatal(err)
		}
	}

	// The remedy of cold_store_failed.
	if err := os.RemoveAll(filepath.Dir(table)); err != nil {
		t.Fatal(err)
	}
	open()
	if err := r.log.Mend(g, entries(g, 1, 50, 1, 500)); err != nil {
		t.Fatal(err)
	}
	r.check(g, 1, 50, 1, 500)
	if faults := r.log.Faults(); faults != (Faults{}) {
		t.Errorf("%+v", faults)
	}
}

// The sectors cover the keys, the values and the trailers of two blocks.
func TestReadOfAnyBadSectorIsAnError(t *testing.T) {
	long.Only(t)
	t.Parallel()
	r, g, open := badgerLog(t)
	table := r.coldTables()[0]
	for sector := range 16 {
		intact := spoilSector(t, table, sector)
		open()
		if err := r.log.VerifyCold(g); !errors.As(err, new(*DamageError)) {
			t.Errorf("sector %d: %v", sector, err)
		}
		r.check(g, 30, 50, 1, 500)
		if err := errors.Join(r.log.Close(), os.WriteFile(table, intact, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestColdStoreIsReadWhileItIsVerified(t *testing.T) {
	long.Only(t)
	t.Parallel()
	r, g, open := badgerLog(t)
	r.opts.SegmentSize = 4 << 20
	open()
	r.writeCold(r.group(), 2*coldMemtable)
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	open()
	steps := 0
	for r.check(g, 1, 50, 1, 500); r.compactors() == 0; steps++ {
		if more, err := r.log.Reclaim(); err != nil || !more && r.compactors() == 0 {
			t.Fatalf("the verification ends at step %d: %v", steps, err)
		}
		r.check(g, 1, 50, 1, 500)
	}
	if cause := r.log.Faults().Cold; steps < 2 || cause != nil {
		t.Errorf("%d steps, fault: %v", steps, cause)
	}
}

func TestSegmentsAreFreedBesideABadSector(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	r, _, open := badgerLog(t)
	spoilSector(t, r.coldTables()[0], 1)
	r.opts.SegmentSize = 256 << 10
	open()
	idle, busy := r.group(), r.group()
	write := func(u Update) {
		if err := r.try(u); err != nil {
			t.Fatal(err)
		}
		for more := true; more; {
			more, _ = r.log.Reclaim() // Faults has the error
		}
	}
	write(Update{Group: idle, Entries: entries(idle, 1, 100, 1, 1000), HardState: hard(1, 0, 100)})
	for i := uint64(1); i <= 200; i++ {
		write(Update{Group: busy, Entries: []*raftpb.Entry{entry(busy, i, 1, 64<<10)}, HardState: hard(1, 0, i)})
		write(Update{Group: busy, Compact: &Mark{Index: i, Term: 1}})
	}
	if n := len(r.log.Segments()); n > 20 {
		t.Errorf("%d segments", n)
	}
	r.check(idle, 1, 100, 1, 1000)
}
