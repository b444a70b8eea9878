package copycatbolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
)

func overwrite(t testing.TB, path string, offset int, data []byte) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	check(t, err)
	_, err = f.WriteAt(data, int64(offset))
	check(t, errors.Join(err, f.Close()))
}

// wantRefused opens a file twice, because a refusal must also release it.
func wantRefused(t *testing.T, cc copycat.CopyCat, path string, want error, opts ...Option) {
	t.Helper()
	before := readFile(t, path)
	for range 2 {
		wantError(t, tryOpen(t, cc, path, opts...), want)
	}
	if !bytes.Equal(readFile(t, path), before) || exists(path+restoringSuffix) {
		t.Fatalf("after %v, the file has changed or has a leftover beside it", want)
	}
}

func wantNoStructure(t *testing.T, cc copycat.CopyCat) {
	t.Helper()
	if all, err := cc.DataStructures(t.Context()); err != nil || len(all) > 0 {
		t.Fatalf("the cluster has %+v: %v", all, err)
	}
}

func TestUnusableFilesAreRefusedAndStay(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		cc, pageSize := c.Node(0), os.Getpagesize()
		whole := readFile(t, plainFile(t, op{Key: "a", Value: "1", Pad: 100_000}))
		for _, data := range [][]byte{
			[]byte("text"), bytes.Repeat([]byte("SQLite format 3\x00"), 4096), make([]byte, 4*pageSize),
			whole[:pageSize], whole[:2*pageSize], whole[:6*pageSize],
			append(bytes.Clone(whole[:2*pageSize]), bytes.Repeat([]byte{0xff}, len(whole))...),
		} {
			path := tempPath(t)
			check(t, os.WriteFile(path, data, 0o600))
			wantRefused(t, cc, path, ErrCorrupt)
			wantRefused(t, cc, path, ErrCorrupt, WithImport())
		}

		corruptInside := plainFile(t, op{Key: "a", Value: "1", Pad: 100_000})
		overwrite(t, corruptInside, 4*pageSize, bytes.Repeat([]byte{0xff}, 64))
		wantRefused(t, cc, corruptInside, ErrCorrupt, WithImport())

		locked := plainFile(t)
		holder, err := bolt.Open(locked, 0, nil)
		check(t, err)
		wantRefused(t, cc, locked, ErrLocked)
		check(t, holder.Close())

		for _, opts := range []*bolt.Options{nil, {NoFreelistSync: true}} {
			oneEmptyBucket := tempPath(t)
			plainUpdate(t, oneEmptyBucket, opts, func(tx *bolt.Tx) error {
				_, err := tx.CreateBucket(itemsBucket)
				return err
			})
			wantRefused(t, cc, oneEmptyBucket, copycat.ErrExistingData)
			if err := tryOpen(t, cc, oneEmptyBucket); !strings.Contains(err.Error(), "WithImport") {
				t.Errorf("the error does not name the option: %v", err)
			}
		}

		newer := tempPath(t)
		plainUpdate(t, newer, nil, func(tx *bolt.Tx) error {
			b, err := tx.CreateBucket([]byte(MetaBucket))
			return errors.Join(err, b.Put([]byte(metaKey), []byte(`{"Format":2}`)))
		})
		wantRefused(t, cc, newer, ErrFormat, WithImport())

		wantError(t, tryOpen(t, cc, tempPath(t)+"/missing/test.db"), os.ErrNotExist)
		wantError(t, tryOpen(t, cc, tempPath(t), WithCodec(copycat.DefaultCodec[int]())), copycat.ErrInvalidOptions)
		wantError(t, tryOpen(t, cc, tempPath(t), WithPlacement(copycat.WithVoters(2))), copycat.ErrInvalidOptions)
		wantError(t, tryOpen(t, cc, ""), copycat.ErrInvalidOptions)
		wantNoStructure(t, cc)

		zeroBytes := tempPath(t)
		check(t, os.WriteFile(zeroBytes, nil, 0o600))
		check(t, tryOpen(t, cc, zeroBytes))
		check(t, tryOpen(t, cc, locked)) // it has no buckets
	})
}

func TestCopiesOfSomethingElseAreRefused(t *testing.T) {
	path := tempPath(t)
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		db := mustOpen(t, c.Node(0), path)
		propose(t, db, "a", "1")
		wantError(t, tryOpen(t, c.Node(0), path), ErrLocked)
		check(t, db.Close(t.Context()))
		_, err := Open(t.Context(), c.Node(0), "other", path, applyOp, WithImport())
		wantError(t, err, copycat.ErrForeignPosition)

		edited := tempPath(t)
		check(t, os.WriteFile(edited, readFile(t, path), 0o600))
		check(t, tryOpen(t, c.Node(0), edited))
		plainUpdate(t, edited, nil, func(tx *bolt.Tx) error { return tx.Bucket(itemsBucket).Put([]byte("b"), []byte("2")) })
		wantRefused(t, c.Node(0), edited, copycat.ErrExistingData)
		wantRefused(t, c.Node(0), edited, copycat.ErrExistingData, WithImport())
	})
	// All of CopyCat's data is lost, and only the file remains.
	cc := copycattest.StartCluster(t, 1).Nodes[0]
	wantRefused(t, cc, path, copycat.ErrForeignPosition)
	wantRefused(t, cc, path, copycat.ErrForeignPosition, WithImport())
	wantNoStructure(t, cc)
	plainUpdate(t, path, nil, func(tx *bolt.Tx) error { return tx.Bucket([]byte(MetaBucket)).Delete([]byte(metaKey)) }) // as the error says
	db := mustOpen(t, cc, path, WithImport())
	propose(t, db, "a", "2")
	wantContent(t, "items#2{a=12}", db, mustOpen(t, cc, tempPath(t)))
}

func TestStructureOfAnotherKindIsRefused(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		m, err := kv.Open[int](t.Context(), c.Node(0), testName)
		check(t, err)
		_, err = m.Put(t.Context(), "a", 1)
		check(t, err)
		wantError(t, tryOpen(t, c.Node(0), tempPath(t)), ErrFormat)
		if e, err := m.Get(t.Context(), "a"); err != nil || e.Value != 1 {
			t.Errorf("the map has %v: %v", e.Value, err)
		}
	})
}

func TestImportWithTheOptionEverywhere(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		data := []op{{Key: "a", Value: "1"}, {Key: "b", Value: "2"}}
		paths := []string{plainFile(t, data...), plainFile(t, data...), tempPath(t)}
		wantRefused(t, c.Node(0), paths[0], copycat.ErrExistingData)
		wantError(t, tryOpen(t, c.Node(2), paths[2], WithImport()), context.DeadlineExceeded)
		wantNoStructure(t, c.Node(0))

		dbs, errs := make([]*testDB, 3), make([]error, 3)
		var opening sync.WaitGroup
		for node, delay := range []time.Duration{time.Second, time.Second, 0} { // the empty one is first
			opening.Go(func() {
				time.Sleep(delay)
				dbs[node], errs[node] = Open(t.Context(), c.Node(node), testName, paths[node], applyOp, WithImport())
			})
		}
		opening.Wait()
		check(t, errors.Join(errs...))
		propose(t, dbs[2], "a", "3")
		wantContent(t, "items#3{a=13 b=2}", dbs...)
		for _, db := range dbs {
			check(t, db.Close(t.Context()))
		}

		c.Stop(0)
		restarted := mustOpen(t, c.Start(0), paths[0], WithImport())
		check(t, copycat.TakeSnapshot(t.Context(), c.Node(0), testID))
		late := mustOpen(t, c.Node(1), plainFile(t, data...), WithImport()) // as after a crash right after the creation
		wantContent(t, "items#3{a=13 b=2}", restarted, late)
		wantRefused(t, c.Node(1), plainFile(t, op{Key: "a", Value: "other"}), copycat.ErrExistingData, WithImport())
	})
}

func TestImportAfterAnEmptyRegionHasCreatedTheStructure(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		empty := mustOpen(t, c.Node(1), tempPath(t))
		path := plainFile(t, op{Key: "a", Value: "1"})
		wantRefused(t, c.Node(0), path, copycat.ErrExistingData, WithImport())

		check(t, c.Node(0).DeleteDataStructure(t.Context(), testID)) // as the error says
		imported := mustOpen(t, c.Node(0), path, WithImport())
		time.Sleep(5 * time.Second)
		wantContent(t, "items#1{a=1}", imported, empty)
	})
}

func TestImportBesideAStructureWithoutAState(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		check(t, c.Node(0).CreateDataStructure(t.Context(), testID))
		path := plainFile(t, op{Key: "a", Value: "1"})
		if err := tryOpen(t, c.Node(0), path, WithImport()); err != nil {
			wantError(t, err, copycat.ErrExistingData)
		}
		if content := plainContent(t, path); content != "items#1{a=1}" {
			t.Errorf("the file has %q", content)
		}
	})
}

// invertingCodec decodes in place.
type invertingCodec struct{}

func (invertingCodec) Encode(key string) ([]byte, error)  { return invert([]byte(key)), nil }
func (invertingCodec) Decode(data []byte) (string, error) { return string(invert(data)), nil }

func invert(data []byte) []byte {
	for i := range data {
		data[i] ^= 0xff
	}
	return data
}

func TestOptions(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		apply := func(tx *Tx, key string, c copycat.Commit) (opResult, error) {
			return applyOp(tx, op{Key: key, Value: fmt.Sprint(c.First)}, c)
		}
		db := openWith(t, c.Node(0), tempPath(t), apply, WithCodec(invertingCodec{}), WithPlacement(copycat.WithVoters(1)), WithoutDigest(), nil)
		for _, key := range []string{"a", "b"} {
			_, err := db.Propose(t.Context(), key)
			check(t, err)
		}
		wantContent(t, "items#2{a=1 b=2}", db)
		all, err := c.Node(0).DataStructures(t.Context())
		if err != nil || all[0].Options.Voters != 1 || all[0].Name != testName {
			t.Errorf("the cluster has %+v: %v", all, err)
		}
		if newMachine(db.replica, db.Position(), nil).StateDigest() != nil {
			t.Error("the copy has a digest")
		}
	})
}

func TestCloseWaitsForReadersAndEndsAllCalls(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		path := tempPath(t)
		db := mustOpen(t, c.Node(0), path)
		propose(t, db, "a", "1")
		check(t, db.View(t.Context(), copycat.LocalRead, func(tx *bolt.Tx) error {
			wantError(t, db.Close(within(t, time.Minute)), context.DeadlineExceeded)
			if content := dump(tx); content != "items#1{a=1}" {
				t.Errorf("the reader sees %q", content)
			}
			return nil
		}))
		check(t, db.Close(t.Context()))
		_, err := db.Propose(t.Context(), op{Key: "a"})
		wantError(t, err, copycat.ErrClosed)
		wantError(t, db.View(t.Context(), copycat.LocalRead, func(*bolt.Tx) error { return nil }), copycat.ErrClosed)
		check(t, tryOpen(t, c.Node(0), path))
	})
}

// Simulate fails the test if a node reports a failed state machine.
func TestCloseWithAnEndedContextIsNoFailure(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		path := tempPath(t)
		db := mustOpen(t, c.Node(0), path)
		c.Isolate(0)
		brief := within(t, 100*time.Millisecond)
		_, err := db.Propose(brief, op{Key: "a", Value: "1"})
		wantError(t, err, context.DeadlineExceeded)
		other := make(chan error)
		go func() {
			_, err := db.Propose(t.Context(), op{Key: "b", Value: "2"})
			other <- err
		}()
		time.Sleep(100 * time.Millisecond)
		wantError(t, db.Close(brief), context.DeadlineExceeded)
		c.Heal()
		wantError(t, <-other, copycat.ErrNoResult)
		if time.Sleep(time.Minute); hasCondition(c.Node(0), copycat.ConditionDatabaseFailed) {
			t.Error("the node reports a failed database")
		}
		if content := contentOf(t, mustOpen(t, c.Node(0), path), copycat.Linearizable); !strings.Contains(content, "b=2") {
			t.Errorf("the reopened database has %q", content)
		}
	})
}

func TestEveryReplacedFileIsKept(t *testing.T) {
	path := plainFile(t, op{Key: "a", Value: "1"})
	s, err := openStore(path)
	check(t, err)
	for _, value := range []string{"2", "3", "4"} {
		check(t, s.replace(t.Context(), true, func(next *file) error {
			return next.write(func(tx *bolt.Tx) error { return plainOps(tx, op{Key: "a", Value: value}) })
		}))
		if value == "3" {
			check(t, s.linkReplaced()) // as in an attempt that ends before its rename
		}
	}
	check(t, s.close(t.Context()))
	for suffix, value := range map[string]string{".replaced.1": "1", ".replaced.2": "2", ".replaced": "3", "": "4"} {
		if content := plainContent(t, path+suffix); content != "items#1{a="+value+"}" {
			t.Errorf("PATH%s has %q", suffix, content)
		}
	}
	if exists(path + ".replaced.3") {
		t.Error("a file was kept twice")
	}
}

// etcd and many other programs write with NoFreelistSync.
func TestDamagedFileWithoutAFreelistIsRefused(t *testing.T) {
	pageSize := os.Getpagesize()
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		for _, damage := range []func(path string, pages int){
			func(path string, pages int) { overwrite(t, path, pages/2*pageSize, make([]byte, pageSize)) },
			func(path string, pages int) { overwrite(t, path, pages/2*pageSize, make([]byte, pages/2*pageSize)) },
			func(path string, pages int) { check(t, os.Truncate(path, int64(pages/2*pageSize))) },
		} {
			const keys, size = 500, 200
			path, ops := tempPath(t), make([]op, keys)
			for i := range ops {
				ops[i] = op{Key: fmt.Sprint(i), Pad: size}
			}
			plainUpdate(t, path, &bolt.Options{NoFreelistSync: true}, func(tx *bolt.Tx) error { return plainOps(tx, ops...) })
			damage(path, 2*keys*size/pageSize) // bbolt fills half of each page
			wantRefused(t, c.Node(0), path, ErrCorrupt, WithImport())
		}
		wantNoStructure(t, c.Node(0))
	})
}

// Libraries over bbolt keep the *bolt.DB as their handle.
func TestWriteThroughTheHandleOfAViewIsNoticed(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs, paths := openOnAll(t, c, 2)
		var handle *bolt.DB
		check(t, dbs[0].View(t.Context(), copycat.LocalRead, func(tx *bolt.Tx) error {
			handle = tx.DB()
			return nil
		}))
		check(t, handle.Update(func(tx *bolt.Tx) error { return plainOps(tx, op{Key: "stray", Value: "1"}) }))
		write, err := newMachine(dbs[0].replica, dbs[0].Position(), nil).Capture()
		check(t, err)
		wantError(t, write(io.Discard), copycat.ErrExistingData)

		propose(t, dbs[1], "replicated", "1")
		await(t, "the condition", func() bool { return hasCondition(c.Node(0), copycat.ConditionDatabaseFailed) })
		check(t, copycat.TakeSnapshot(t.Context(), c.Node(1), testID))
		_, err = dbs[0].Propose(within(t, 10*time.Second), op{Key: "a"})
		wantError(t, err, copycat.ErrExistingData)
		check(t, dbs[0].Close(t.Context()))
		wantRefused(t, c.Node(0), paths[0], copycat.ErrExistingData)

		check(t, os.Rename(paths[0], paths[0]+".stray")) // as the error says
		wantContent(t, "items#1{replicated=1}", mustOpen(t, c.Node(0), paths[0]))
	})
}

func TestHasOwnData(t *testing.T) {
	want := func(m *machine, wanted bool) {
		t.Helper()
		if has, err := m.HasOwnData(); err != nil || has != wanted {
			t.Errorf("got %t, want %t: %v", has, wanted, err)
		}
	}
	plain := loneMachine(t, plainFile(t, op{Key: "a"}))
	want(plain, true)
	plain.original.Store(&origin{1}) // an import
	want(plain, false)

	m := loneMachine(t, tempPath(t))
	want(m, false)
	check(t, m.Restore(bytes.NewReader(snapshotOfFile(t, plainFile(t, op{Key: "a"})))))
	want(m, false) // as after a crash before SavePosition
	check(t, m.store.use(func(f *file) error { return f.write(func(tx *bolt.Tx) error { return plainOps(tx, op{Key: "b"}) }) }))
	want(m, true)
	wantError(t, m.Restore(bytes.NewReader(nil)), copycat.ErrExistingData)
}

func TestCloseWithoutAQuorumDoesNotWaitForAnAbandonedWrite(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		db := mustOpen(t, c.Node(0), tempPath(t))
		propose(t, db, "a", "1")
		check(t, c.Node(0).WaitHealthy(within(t, time.Minute)))
		c.Kill(1)
		c.Kill(2)
		_, err := db.Propose(within(t, 20*time.Second), op{Key: "late"})
		wantError(t, err, copycat.ErrOutcomeUnknown)
		check(t, db.Close(within(t, 2*time.Minute)))
	})
}
