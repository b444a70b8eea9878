package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// tableBytes is what Badger's tables take.
func (r *rig) tableBytes() (n int64) {
	r.t.Helper()
	names, err := filepath.Glob(filepath.Join(r.opts.Dir, coldDirectoryName, "*.sst"))
	if err != nil {
		r.t.Fatal(err)
	}
	for _, name := range names {
		if info, err := os.Stat(name); err == nil { // else compacted meanwhile
			n += info.Size()
		}
	}
	return n
}

const coldEntryBytes = 200 << 10

// writeCold commits so many bytes for a group, most of which go to Badger's tables.
func (r *rig) writeCold(group uint64, bytes int64) {
	r.t.Helper()
	for i := uint64(1); i <= uint64(bytes/coldEntryBytes); i += 10 {
		r.must(Update{Group: group, Entries: entries(group, i, i+9, 1, coldEntryBytes), HardState: hard(1, 1, i+9)})
		r.reclaimAll()
	}
	if got := r.tableBytes(); got < bytes/2 {
		r.t.Fatalf("%d bytes in tables", got)
	}
}

// What is deleted from Badger gives its room back, though nothing is written behind it that would
// have Badger compact its tables; and what is needed stays.
func TestColdSpaceComesBack(t *testing.T) {
	long.Only(t)
	t.Parallel()
	r, kept, open := badgerLog(t)
	r.opts.SegmentSize = 4 << 20
	open()
	large := r.group()
	r.writeCold(large, 80<<20)
	r.must(Update{Group: large, Remove: true})
	r.reclaimAll()
	if got := r.tableBytes(); got > 1<<20 {
		t.Errorf("%d bytes in tables, for %d of entries", got, r.log.Stats().ColdBytes)
	}
	r.check(kept, 1, 50, 1, 500)
	other := r.group()
	r.must(Update{Group: other, Entries: entries(other, 1, 50, 1, coldEntryBytes), HardState: hard(1, 1, 50)})
	r.reclaimAll()
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	open()
	r.check(kept, 1, 50, 1, 500)
	r.check(other, 1, 50, 1, coldEntryBytes)
}

// Badger that compacts writes what is left once more, for which there may be no room, no descriptors, and
// no time. So much must not be left, also of a group that the log has just given up, and not deleted yet.
func TestColdCompactionIsBounded(t *testing.T) {
	long.Only(t)
	t.Parallel()
	r, _, open := badgerLog(t)
	r.opts.SegmentSize = 4 << 20
	open()
	large := r.group()
	r.writeCold(large, 2*maxColdCompacted)
	r.must(Update{Group: large, Remove: true})
	store, release, err := r.log.cold.forReading()
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if compacts, err := r.log.reclaimer.mayCompactCold(store.(*badgerCold), 0); compacts || err != nil {
		t.Errorf("compacts: %t, %v", compacts, err)
	}
}

// A key that has rotted into an earlier one is met again and again, behind its own deletion: that
// kept all segments from being freed, and the log from closing.
func TestDeleteOverARottenKey(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	open := func() ColdStore {
		store, err := openBadger(dir, nil)
		if err != nil {
			t.Fatal(err)
		}
		return store
	}
	store := open()
	const last = 40
	value := func(group, index uint64) []byte { return bytes.Repeat([]byte{byte(group), byte(index)}, 250) }
	for group := uint64(1); group <= 2; group++ { // the second has the table's last block, which is checked
		for i := uint64(1); i <= last; i++ {
			if err := store.Put([]ColdRecord{{ColdKey{group, i}, value(group, i)}}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	if err != nil || len(tables) != 1 {
		t.Fatalf("tables %v, %v", tables, err)
	}
	b, err := os.ReadFile(tables[0])
	if err != nil {
		t.Fatal(err)
	}
	// Before a value stands the end of its key: the index's last byte, the piece, and Badger's version.
	before := b[:bytes.Index(b, value(1, last))]
	b[bytes.LastIndex(before, binary.BigEndian.AppendUint32([]byte{last}, 0xffff))] = 8
	if err := os.WriteFile(tables[0], b, 0o600); err != nil {
		t.Fatal(err)
	}
	store = open()
	if err := store.Delete(ColdKey{1, 1}, ColdKey{1, last + 1}); err != nil {
		t.Error(err)
	}
	if err := store.Close(); err != nil {
		t.Error(err)
	}
}

// countingCold counts how many keys Delete is asked for.
type countingCold struct {
	*MemCold
	deleted uint64
}

func (c *countingCold) Delete(from, to ColdKey) error {
	if from.Group == to.Group {
		c.deleted += to.Index - from.Index
	}
	return c.MemCold.Delete(from, to)
}

// TestTrashGoesInSteps: to delete millions of cold entries takes long. Segments that nobody needs do not
// wait for it, nor does Close, which waits for one step.
func TestTrashGoesInSteps(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	cold := &countingCold{MemCold: r.cold}
	r.log.cold.store, r.log.reclaimer.unswept = cold, nil
	if err := r.log.writer.rollLocked(0); err != nil {
		t.Fatal(err)
	}
	const all = 3*trashStep + 15
	r.log.index.trash = []coldRange{{1, 1, 5}, {1, 6, all - 5}, {2, 1, 5}}
	if more, err := r.log.Reclaim(); !more || err != nil || r.log.Stats().SegmentsFreed != 1 || cold.deleted > 0 {
		t.Fatalf("%v, %v, %d deleted, %+v", more, err, cold.deleted, r.log.Stats())
	}
	for more := true; more; {
		before := cold.deleted
		var err error
		if more, err = r.log.Reclaim(); err != nil || cold.deleted-before > trashStep {
			t.Fatalf("%d in one step: %v", cold.deleted-before, err)
		}
	}
	if cold.deleted != all {
		t.Errorf("%d of %d are deleted", cold.deleted, all)
	}
}

// TestColdTrashOutlivesARestart: what was still to be deleted when the log closed goes in its next life, also
// if no segment tells of it any more and nothing else goes cold; and in steps, as all trash.
func TestColdTrashOutlivesARestart(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	r, kept, open := badgerLog(t)
	open()
	r.reclaimAll()
	const gone, orphans = 77, trashStep + 10
	records := make([]ColdRecord, orphans)
	for i := range records {
		records[i] = ColdRecord{ColdKey{gone, uint64(i)}, []byte("x")}
	}
	withStore := func(f func(ColdStore) error) {
		t.Helper()
		store, release, err := r.log.cold.forReading()
		if err == nil {
			defer release()
			err = f(store)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	has := func(index uint64) (there bool) {
		withStore(func(store ColdStore) error {
			got, err := store.Get(gone, index, index+1, 1)
			there = len(got) > 0
			return err
		})
		return there
	}
	withStore(func(store ColdStore) error { return store.Put(records) })
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	open()
	for has(0) {
		if more, err := r.log.Reclaim(); !more || err != nil {
			t.Fatalf("nothing is deleted: %v", err)
		}
	}
	if !has(orphans - 1) {
		t.Error("all is deleted in one step")
	}
	if r.reclaimAll(); has(orphans - 1) {
		t.Error("not all is deleted")
	}
	r.check(kept, 1, 50, 1, 500)
}

// TestColdStoreIsLeftAlone: a cold store that nothing is needed of does not keep the log from opening, whatever is
// wrong with it; and a tool does not set it aside for the sake of a sweep.
func TestColdStoreIsLeftAlone(t *testing.T) {
	t.Parallel()
	r, _, open := badgerLog(t)
	cold := filepath.Join(r.opts.Dir, coldDirectoryName)
	r.opts.NoSweep = true
	if open().reclaimAll(); r.log.cold.store != nil {
		t.Error("it is opened")
	}
	if err := errors.Join(r.log.Close(), os.RemoveAll(cold), os.WriteFile(cold, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	r.opts.NoSweep = false
	open()
}
