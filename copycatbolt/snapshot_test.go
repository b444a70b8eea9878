package copycatbolt

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// loneMachine is a state machine without a cluster.
func loneMachine(t testing.TB, path string) *machine {
	s, err := openStore(path)
	check(t, err)
	t.Cleanup(func() { check(t, s.close(t.Context())) })
	return newMachine(&replica{store: s, apply: adapt(t, applyOp)}, copycat.Position{}, func(error) {})
}

func (m *machine) mustApply(t testing.TB, first uint64, ops ...op) {
	check(t, m.ensureLoaded())
	check(t, m.store.applyAll(entryOf(t, first, ops...), m.apply))
}

func (m *machine) content(t testing.TB) (content string) {
	content, _ = inspectFile(t, m.store)
	return content
}

func (m *machine) snapshot(t testing.TB) []byte {
	write, err := m.Capture()
	check(t, err)
	var snapshot bytes.Buffer
	check(t, write(&snapshot))
	return snapshot.Bytes()
}

func snapshotOfFile(t testing.TB, path string) []byte {
	var snapshot bytes.Buffer
	check(t, loneMachine(t, path).store.read(func(tx *bolt.Tx) error { return writeSnapshot(&snapshot, origin{}, tx) }))
	return snapshot.Bytes()
}

// fillRandomly makes nested buckets with sequences, empty buckets, and empty and large values.
func fillRandomly(b *bolt.Bucket, random *rand.Rand, depth int) error {
	err := b.SetSequence(random.Uint64N(3) * random.Uint64())
	for i := range random.IntN(12) {
		key := fmt.Append(nil, random.IntN(1000), "-", i)
		switch kind := random.IntN(4); {
		case kind == 0 && depth < 4:
			child, createErr := b.CreateBucket(key)
			err = errors.Join(err, createErr, fillRandomly(child, random, depth+1))
		case kind == 1:
			err = errors.Join(err, b.Put(key, nil))
		default:
			err = errors.Join(err, b.Put(key, bytes.Repeat(key, random.IntN(1500))))
		}
	}
	return err
}

func TestSnapshotKeepsAllWhateverThePageLayout(t *testing.T) {
	digests := map[string]bool{}
	const seeds = 5
	for seed := range uint64(seeds) {
		var snapshots [][]byte
		var content string
		for _, pageSize := range []int{1024, 16384} {
			path := tempPath(t)
			plainUpdate(t, path, &bolt.Options{PageSize: pageSize, NoSync: true}, func(tx *bolt.Tx) error {
				top, err := tx.CreateBucket([]byte("top"))
				nested, nestedErr := top.CreateBucket([]byte(MetaBucket + "2"))
				return errors.Join(err, nestedErr, fillRandomly(nested, rand.New(rand.NewPCG(seed, 1)), 0))
			})
			content = plainContent(t, path)
			snapshots = append(snapshots, snapshotOfFile(t, path))
		}
		m := loneMachine(t, tempPath(t))
		check(t, m.Restore(bytes.NewReader(snapshots[0])))
		if m.content(t) != content {
			t.Fatalf("seed %d: the restored content differs", seed)
		}
		if !bytes.Equal(snapshots[0], snapshots[1]) || !bytes.Equal(snapshots[0], m.snapshot(t)) {
			t.Fatalf("seed %d: equal databases have different snapshots", seed)
		}
		digests[string(m.storedDigest())] = true
	}
	if len(digests) != seeds {
		t.Errorf("%d databases have %d digests", seeds, len(digests))
	}
}

// bbolt limits the length of a key, but not that of a bucket's name.
func TestSnapshotKeepsALongBucketName(t *testing.T) {
	path := tempPath(t)
	plainUpdate(t, path, nil, func(tx *bolt.Tx) error {
		b, err := tx.CreateBucket(bytes.Repeat([]byte("n"), bolt.MaxKeySize+1))
		if err != nil {
			return err
		}
		return b.Put([]byte("key"), []byte("value"))
	})
	content, m := plainContent(t, path), loneMachine(t, tempPath(t))
	check(t, m.Restore(bytes.NewReader(snapshotOfFile(t, path))))
	if m.content(t) != content {
		t.Error("the restored content differs")
	}
}

func TestDigestCoversSequences(t *testing.T) {
	a, b := loneMachine(t, tempPath(t)), loneMachine(t, tempPath(t))
	a.mustApply(t, 1, op{Key: "k", Value: "12"})
	b.mustApply(t, 1, op{Key: "k", Value: "1"}, op{Key: "k", Value: "2"})
	if bytes.Equal(a.storedDigest(), b.storedDigest()) {
		t.Error("the digests are equal")
	}
}

func TestLargeRestoreTakesSeveralTransactions(t *testing.T) {
	long.Medium(t)
	path := tempPath(t)
	plainUpdate(t, path, &bolt.Options{NoSync: true}, func(tx *bolt.Tx) error {
		outer, err := tx.CreateBucket([]byte("outer"))
		inner, innerErr := outer.CreateBucket([]byte("inner"))
		for i := range 3 {
			err = errors.Join(err, inner.Put(fmt.Append(nil, i), make([]byte, restoreStep)))
		}
		return errors.Join(err, innerErr, outer.Put([]byte("last"), []byte("x")))
	})
	snapshot := snapshotOfFile(t, path)
	m := loneMachine(t, tempPath(t))
	check(t, m.Restore(bytes.NewReader(snapshot)))
	if _, transactions := inspectFile(t, m.store); transactions < 6 {
		t.Errorf("the file is at transaction %d", transactions)
	}
	if !bytes.Equal(m.snapshot(t), snapshot) || m.StateSize() < int64(len(snapshot)) {
		t.Errorf("the content differs, or its size %d is below the snapshot's", m.StateSize())
	}
}

func TestFailedRestoreLeavesTheOldDatabase(t *testing.T) {
	whole := snapshotOfFile(t, plainFile(t, op{Key: "new", Value: "1"}))
	path := tempPath(t)
	m := loneMachine(t, path)
	m.mustApply(t, 1, op{Key: "old", Value: "1"})
	bad := []io.Reader{
		io.MultiReader(bytes.NewReader(whole), iotest.ErrReader(errRefused)), // a wrong checksum
		bytes.NewReader(append(bytes.Clone(whole), recordEnd)),
		bytes.NewReader([]byte(`{"a":1}`)),
	}
	for length := snapshotHeadSize - 1; length < len(whole); length++ {
		bad = append(bad, bytes.NewReader(whole[:length]))
	}
	for i, from := range bad {
		if err := m.Restore(from); err == nil || m.content(t) != "items#1{old=1}" || exists(path+restoringSuffix) {
			t.Fatalf("input %d: %v, with the content %q", i, err, m.content(t))
		}
	}
}

func TestReadersAndSnapshotsHoldUpNothing(t *testing.T) {
	path := tempPath(t)
	m := loneMachine(t, path)
	m.mustApply(t, 1, op{Key: "old", Value: "1"})
	before := m.snapshot(t)
	write, err := m.Capture()
	check(t, err)

	// On one goroutine, any wait for the open read transactions would be a deadlock.
	check(t, m.store.read(func(reader *bolt.Tx) error {
		m.mustApply(t, 2, op{Key: "large", Pad: 4 << 20})
		check(t, m.Restore(bytes.NewReader(snapshotOfFile(t, plainFile(t, op{Key: "new", Value: "1"})))))
		if old, now := dump(reader), m.content(t); old != "items#1{old=1}" || now != "items#1{new=1}" {
			t.Errorf("the earlier reader sees %q, and a new one %q", old, now)
		}
		return nil
	}))
	var captured bytes.Buffer
	check(t, write(&captured))
	if !bytes.Equal(captured.Bytes(), before) {
		t.Error("the snapshot has changed since Capture")
	}
	if m.store.openFiles != 1 {
		t.Errorf("%d files are open", m.store.openFiles)
	}
	check(t, m.store.read(func(tx *bolt.Tx) error {
		if tx.DB().Path() != m.store.path {
			t.Errorf("bbolt has the path %s", tx.DB().Path())
		}
		return tx.CopyFile(path+".copy", 0o600)
	}))
}

func TestCloseGivesUpASnapshotThatHasNotBegun(t *testing.T) {
	m := loneMachine(t, tempPath(t))
	m.mustApply(t, 1, op{Key: "a", Value: "1"})
	write, err := m.Capture()
	check(t, err)
	check(t, m.store.close(within(t, time.Minute)))
	wantError(t, write(io.Discard), copycat.ErrClosed)
}

func TestConcurrentReadersSeeAWholeDatabase(t *testing.T) {
	snapshots := [][]byte{
		snapshotOfFile(t, plainFile(t, op{Key: "a", Value: "1"}, op{Key: "b", Value: "1"})),
		snapshotOfFile(t, plainFile(t, op{Key: "c", Value: "2"})),
	}
	m := loneMachine(t, tempPath(t))
	check(t, m.Restore(bytes.NewReader(snapshots[0])))
	var done atomic.Bool
	var reading sync.WaitGroup
	defer reading.Wait()
	defer done.Store(true)
	for range 2 {
		reading.Go(func() {
			for ; !done.Load(); runtime.Gosched() {
				var content string
				err := m.store.read(func(tx *bolt.Tx) error {
					content = dump(tx)
					return nil
				})
				if isWhole := content == "items#2{a=1 b=1}" || content == "items#1{c=2}"; err != nil || !isWhole {
					t.Errorf("a reader sees %q: %v", content, err)
					return
				}
			}
		})
	}
	for i := range 6 {
		check(t, m.Restore(bytes.NewReader(snapshots[(i+1)%2])))
	}
}

func TestRestoreKeepsALinkAndThePermissions(t *testing.T) {
	target, link := plainFile(t), filepath.Join(t.TempDir(), "link.db")
	check(t, errors.Join(os.Symlink(target, link), os.Chmod(target, 0o640), os.WriteFile(target+restoringSuffix, []byte("left by a crash"), 0o600)))
	m := loneMachine(t, link)
	if exists(target + restoringSuffix) {
		t.Error("the leftover is still there")
	}
	m.mustApply(t, 1, op{Key: "a", Value: "1"})
	check(t, m.store.close(t.Context()))
	info, err := os.Stat(target)
	check(t, err)
	if content := plainContent(t, target); content != "items#1{a=1}" || info.Mode().Perm() != 0o640 {
		t.Errorf("the link's target has %q and the mode %v", content, info.Mode())
	}
}

// filledMachine has 200,000 values of 256 bytes, and sets the benchmark's bytes to their sum.
func filledMachine(b *testing.B) *machine {
	const keys, size = 200_000, 256
	m := loneMachine(b, tempPath(b))
	ops := make([]op, keys)
	for i := range ops {
		ops[i] = op{Key: fmt.Sprintf("%08d", i), Pad: size}
	}
	m.mustApply(b, 1, ops...)
	b.SetBytes(keys * size)
	return m
}

func BenchmarkRestore(b *testing.B) {
	m := filledMachine(b)
	snapshot := m.snapshot(b)
	for b.Loop() {
		check(b, m.Restore(bytes.NewReader(snapshot)))
	}
}
