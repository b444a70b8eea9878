package copycatbolt

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"testing"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func usedBytes(t *testing.T, db viewer) (size int64) {
	check(t, db.View(t.Context(), copycat.LocalRead, func(tx *bolt.Tx) error {
		size = tx.Size()
		return nil
	}))
	return size
}

func TestCompactShrinksTheFileWithoutAQuorum(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		path := tempPath(t)
		db := openWith(t, c.Node(0), path, applyStep)
		mustPropose(t, db, step{"put", 0, 5000}, step{"delete", 1, 5000})
		before := usedBytes(t, db)
		c.Isolate(0)
		check(t, db.View(t.Context(), copycat.LocalRead, func(reader *bolt.Tx) error {
			check(t, db.Compact(t.Context()))
			if content := dump(reader); content != "items#0{00000=}" {
				t.Errorf("a reader of the old file sees %q", content)
			}
			return nil
		}))
		if after := usedBytes(t, db); after > before/10 {
			t.Errorf("the file had %d bytes, and has %d", before, after)
		}
		wantError(t, tryOpen(t, c.Node(0), path), ErrLocked)
		c.Heal()
		mustPropose(t, db, step{"put", 1, 2})
		check(t, db.Close(t.Context()))
		wantError(t, db.Compact(t.Context()), copycat.ErrClosed)

		compacted, err := os.Stat(path)
		check(t, err)
		wantContent(t, "items#0{00000= 00001=}", openWith(t, c.Node(0), path, applyStep))
		if now, err := os.Stat(path); err != nil || !os.SameFile(compacted, now) {
			t.Errorf("the restart has replaced the file: %v", err)
		}
	})
}

// meddler is a context that calls a function whenever somebody asks for its error while the writer may run.
type meddler struct {
	context.Context
	store  *store
	meddle func()
}

func (m meddler) Err() error {
	if m.store.writing.TryLock() {
		m.store.writing.Unlock()
		m.meddle()
	}
	return m.Context.Err()
}

func TestCompactKeepsTheWritesBetweenItsSteps(t *testing.T) {
	for seed := range uint64(long.Size(3, 100)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random, first := rand.New(rand.NewPCG(seed, 2)), uint64(1)
			s, m := storeWithPages(t, 4096), newModel()
			write := func() {
				for range 10 {
					check(t, s.applyAll(entryOf(t, first, random.Uint64N(1<<50)), modelApply(t, &m)))
					first++
				}
			}
			write()
			c := &compaction{store: s}
			check(t, s.replace(t.Context(), false, func(next *file) error {
				next.NoSync = true
				return c.fill(meddler{t.Context(), s, write}, next)
			}))
			c.finish()
			if stored, err := s.meta(); err != nil || stored.Applied != first-1 || first < 30 {
				t.Fatalf("after %d changes, the file has %+v: %v", first-1, stored, err)
			}
			wantModel(t, s, m)
			write()
			wantModel(t, s, m)
		})
	}
}

func TestCompactStopsTheWriterIfTooManyKeysChange(t *testing.T) {
	s := emptyCopy(t)
	check(t, s.applyAll(entryOf(t, 1, op{Key: "a", Value: "1"}), adapt(t, applyOp)))
	overflow := func() {
		key := make([]byte, bolt.MaxKeySize)
		for i := 0; !s.uncopied.all; i++ {
			s.uncopied.add(bucketPath(fmt.Sprint(i)), key)
		}
	}
	check(t, s.shrink(meddler{t.Context(), s, overflow}))
	check(t, s.applyAll(entryOf(t, 2, op{Key: "a", Value: "2"}), adapt(t, applyOp)))
	if content, _ := inspectFile(t, s); content != "items#2{a=12}" || s.uncopied != nil {
		t.Errorf("the file has %q, or its changes are still collected", content)
	}
}

func TestScansFindAChangedByte(t *testing.T) {
	s := emptyCopy(t)
	check(t, s.applyAll(entryOf(t, 1, op{Key: "a", Value: "marker"}), adapt(t, applyOp)))
	db := databaseOf(s)
	check(t, db.Verify(t.Context()))
	overwrite(t, s.path, bytes.Index(readFile(t, s.path), []byte("marker")), []byte("M"))
	exported := tempPath(t)
	for _, err := range []error{db.Verify(t.Context()), db.Compact(t.Context()), db.Export(t.Context(), copycat.LocalRead, exported)} {
		wantError(t, err, ErrCorrupt)
	}
	if exists(exported) || exists(exported+restoringSuffix) || exists(s.path+restoringSuffix) {
		t.Error("a file has remained")
	}
}

func TestVerifyHoldsUpNoWriteAndEndsWithItsContext(t *testing.T) {
	s, first := emptyCopy(t), uint64(1)
	write := func() {
		check(t, s.applyAll(entryOf(t, first, op{Key: fmt.Sprint(first)}), adapt(t, applyOp)))
		first++
	}
	write()
	check(t, databaseOf(s).Verify(meddler{t.Context(), s, write}))
	if first < 4 {
		t.Errorf("only %d writes have run", first-1)
	}
	ctx, cancel := context.WithCancel(t.Context())
	wantError(t, databaseOf(s).Verify(meddler{ctx, s, cancel}), context.Canceled)
	wantError(t, databaseOf(s).Compact(ctx), context.Canceled)
}

func TestExportCanBeImported(t *testing.T) {
	exported := tempPath(t)
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		dbs, paths := openOnAll(t, c, 1)
		propose(t, dbs[0], "a", "1")
		check(t, dbs[0].Export(t.Context(), copycat.Linearizable, exported))
		wantError(t, dbs[0].Export(t.Context(), copycat.Linearizable, paths[0]), fs.ErrExist)
	})
	plainUpdate(t, exported, nil, func(tx *bolt.Tx) error {
		if tx.Bucket([]byte(MetaBucket)) != nil {
			t.Error("the file has MetaBucket")
		}
		return plainOps(tx, op{Key: "a", Value: "2"})
	})
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		wantContent(t, "items#2{a=12}", mustOpen(t, c.Node(0), exported, WithImport()))
	})
}
