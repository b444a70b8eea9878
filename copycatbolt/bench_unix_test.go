//go:build unix

package copycatbolt

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

const benchValueSize = 1000

func benchKey(n int) []byte { return fmt.Appendf(nil, "%08d", n) }

func benchFile(b *testing.B, keys int) string {
	path := tempPath(b)
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true})
	check(b, err)
	for first := 0; first < keys; first += 10_000 {
		check(b, db.Update(func(tx *bolt.Tx) error {
			items, err := tx.CreateBucketIfNotExists(itemsBucket)
			items.FillPercent = restoreFill
			for n := first; n < min(first+10_000, keys) && err == nil; n++ {
				value := make([]byte, benchValueSize)
				_, _ = rand.Read(value) // it never fails
				err = items.Put(benchKey(n), value)
			}
			return err
		}))
	}
	check(b, db.Close())
	return path
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	check(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkCalls times each call on one real node, with 1 MiB and with -state-mib of data. It also reports the CPU time
// of the whole process. "go run ./bench/bolt sizes" has the import and a new copy.
func BenchmarkCalls(b *testing.B) {
	for _, mib := range []int{1, *stateMiB} {
		b.Run(fmt.Sprint(mib, " MiB"), func(b *testing.B) { benchmarkCalls(b, mib<<20/benchValueSize) })
	}
}

func benchmarkCalls(b *testing.B, keys int) {
	cc, err := childSpec{Dir: filepath.Join(b.TempDir(), "node")}.start()
	check(b, err)
	defer cc.Shutdown()
	ctx, path, exported := b.Context(), benchFile(b, keys), tempPath(b)
	open := func() (*DB[int, int], error) {
		return Open(ctx, cc, testName, path, rewrite, WithImport(), WithVersion(1<<32))
	}
	db, err := open()
	check(b, err)
	calls := 0
	key := func() int { return calls * 7919 % keys }
	each := func(_, _ []byte) error { return nil }
	scan := func(tx *Tx) error { return tx.Bucket(itemsBucket).ForEach(each) }
	update := func(tx *Tx) error {
		_, err := rewrite(tx, key(), copycat.Commit{})
		return err
	}
	for _, c := range []struct {
		name string
		call func() error
	}{
		{"Update", func() error { return db.Update(ctx, update) }},
		{"Propose", func() error { _, err := db.Propose(ctx, key()); return err }},
		{"Migrate", func() error { return db.Migrate(ctx, uint64(calls), update) }},
		{"Read", func() error {
			return db.Read(ctx, copycat.LocalRead, func(tx *Tx) error { tx.Bucket(itemsBucket).Get(benchKey(key())); return nil })
		}},
		{"View", func() error {
			return db.View(ctx, copycat.LocalRead, func(tx *bolt.Tx) error { tx.Bucket(itemsBucket).Get(benchKey(key())); return nil })
		}},
		{"scan in Read", func() error { return db.Read(ctx, copycat.LocalRead, scan) }},
		{"scan in View", func() error {
			return db.View(ctx, copycat.LocalRead, func(tx *bolt.Tx) error { return tx.Bucket(itemsBucket).ForEach(each) })
		}},
		{"scan in Update", func() error { return db.Update(ctx, func(tx *Tx) error { return errors.Join(scan(tx), update(tx)) }) }},
		{"digest", func() error { newMachine(db.replica, db.Position(), nil).storedDigest(); return nil }},
		{"Verify", func() error { return db.Verify(ctx) }},
		{"Export", func() error { return errors.Join(db.Export(ctx, copycat.LocalRead, exported), os.Remove(exported)) }},
		{"Compact", func() error { return db.Compact(ctx) }},
		{"Close and Open", func() (err error) {
			if err = db.Close(ctx); err == nil {
				db, err = open()
			}
			return err
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			before := cpuTime(b)
			for b.Loop() {
				calls++
				check(b, c.call())
			}
			b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N), "cpu-ns/op")
		})
	}
	check(b, db.Close(ctx))
}

// rewrite changes one byte of a value.
func rewrite(tx *Tx, key int, _ copycat.Commit) (int, error) {
	items := tx.Bucket(itemsBucket)
	value := items.Get(benchKey(key))
	value[0]++
	return 0, items.Put(benchKey(key), value)
}

// BenchmarkScans reports the CPU time per key of a scan in each kind of transaction, and of MoveBucket. It uses no node.
func BenchmarkScans(b *testing.B) {
	for _, c := range []struct{ keys, valueSize int }{{10_000, 200}, {100, 256 << 10}} {
		b.Run(fmt.Sprint(c.valueSize, " B"), func(b *testing.B) { benchmarkScans(b, c.keys, c.valueSize) })
	}
}

func benchmarkScans(b *testing.B, keys, valueSize int) {
	db, err := bolt.Open(tempPath(b), 0o600, &bolt.Options{NoSync: true})
	check(b, err)
	defer func() { check(b, db.Close()) }()
	other := []byte("other")
	check(b, db.Update(func(tx *bolt.Tx) error {
		items, err := tx.CreateBucket(itemsBucket)
		for n := 0; n < keys && err == nil; n++ {
			err = items.Put(benchKey(n), make([]byte, valueSize))
		}
		_, otherErr := tx.CreateBucket(other)
		return errors.Join(err, otherErr)
	}))
	each := func(_, _ []byte) error { return nil }
	scan := func(tx *Tx) error { return tx.Bucket(itemsBucket).ForEach(each) }
	for _, c := range []struct {
		name string
		call func(*bolt.Tx) error
	}{
		{"bbolt", func(stored *bolt.Tx) error { return stored.Bucket(itemsBucket).ForEach(each) }},
		{"bbolt with copies", func(stored *bolt.Tx) error {
			var copies arena
			return stored.Bucket(itemsBucket).ForEach(func(key, value []byte) error { return each(copies.clone(key), copies.clone(value)) })
		}},
		{"Read", func(stored *bolt.Tx) error { return scan(newTx(newOverlay(stored), reading)) }},
		{"Apply", func(stored *bolt.Tx) error { return scan(newTx(newOverlay(stored), applying)) }},
		{"Apply after writes", func(stored *bolt.Tx) error {
			tx := newTx(newOverlay(stored), applying)
			for n := range 20 {
				check(b, tx.Bucket(itemsBucket).Put(benchKey(n*keys/20), nil))
			}
			return scan(tx)
		}},
		{"Update", func(stored *bolt.Tx) error {
			tx := newTx(newOverlay(stored), recording)
			err := scan(tx)
			tx.reads().sum(tx.overlay) // for the proposal
			tx.reads().sum(tx.overlay) // for the validation
			return err
		}},
		{"MoveBucket", func(stored *bolt.Tx) error {
			o := newOverlay(stored)
			tx := newTx(o, applying)
			check(b, tx.MoveBucket(itemsBucket, nil, tx.Bucket(other)))
			return new(flusher).flush(o.root, o.root.stored) // without the commit
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			before := cpuTime(b)
			for b.Loop() {
				stored, err := db.Begin(true)
				check(b, err)
				check(b, errors.Join(c.call(stored), stored.Rollback()))
			}
			b.ReportMetric(float64(cpuTime(b)-before)/float64(b.N*keys), "cpu-ns/key")
		})
	}
}
