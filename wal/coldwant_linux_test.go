package wal

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestColdStoreInUse: somebody looks at the cold store with Badger's own tool while the log opens it.
func TestColdStoreInUse(t *testing.T) {
	r, g, open := badgerLog(t)
	dir := filepath.Join(r.opts.Dir, coldDirectoryName)
	other, err := openBadger(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	// As amid a compaction: the manifest that was read names a table that is gone.
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatalf("tables: %v, %v", tables, err)
	}
	if err := os.Rename(tables[0], tables[0]+".away"); err != nil {
		t.Fatal(err)
	}
	open()
	_, err = r.log.Entries(g, 1, 41, math.MaxUint64)
	t.Logf("while it is in use: %v", err)
	if err := os.Rename(tables[0]+".away", tables[0]); err != nil {
		t.Error(err)
	}
	if err := other.Close(); err != nil {
		t.Logf("close of the other: %v", err)
	}
	_ = r.log.Close()
	open()
	if _, err := os.Stat(dir + ".damaged.1"); err == nil {
		t.Error("the store was set aside")
	}
	if _, err := r.all(g, 1, 41); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

// TestColdStoreWithoutDescriptors: the process has too few left when the cold store is first read. It is
// not parallel, since the limit is the process's.
func TestColdStoreWithoutDescriptors(t *testing.T) {
	long.Medium(t)
	for _, more := range []int{0, 1, 4, 13} {
		r, g, open := badgerLog(t)
		dir := filepath.Join(r.opts.Dir, coldDirectoryName)
		open()
		var err error
		withDescriptors(t, more, func() { _, err = r.log.Entries(g, 1, 41, math.MaxUint64) })
		_, aside := os.Stat(dir + ".damaged.1")
		_, later := r.all(g, 1, 41)
		t.Logf("%d more: aside %v; then %v; with descriptors again: %v", more, aside == nil, err, later)
		if aside == nil {
			t.Errorf("%d more: a sound store was set aside", more)
		}
		_ = r.log.Close()
	}
}

// TestColdWriteWithoutDescriptors: Badger that gets no file for its next memtable reads nothing any
// more, until it is opened anew. Not parallel, likewise.
func TestColdWriteWithoutDescriptors(t *testing.T) {
	long.Medium(t)
	r, g, open := badgerLog(t)
	r.opts.SegmentSize = 32 << 20
	open()
	r.reclaimAll()
	r.check(g, 1, 50, 1, 500) // which opens the store
	large := r.group()
	const n, size = 200, 200 << 10 // a segment of them is more than a memtable
	for i := uint64(1); i <= n; i += 10 {
		r.must(Update{Group: large, Entries: entries(large, i, i+9, 1, size), HardState: hard(1, 1, i+9)})
	}
	for range n {
		var more bool
		if withDescriptors(t, 0, func() { more, _ = r.log.Reclaim() }); !more {
			break
		}
	}
	r.check(g, 1, 50, 1, 500)
	r.reclaimAll()
	r.check(large, 1, n, 1, size)
	if s := r.log.Stats(); s.ColdBytes < n*size/2 {
		t.Errorf("%d bytes have gone cold since", s.ColdBytes)
	}
}

// withDescriptors calls f while the process has so many left.
func withDescriptors(t *testing.T, left int, f func()) {
	t.Helper()
	var was syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	now := was
	now.Cur = 100
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &now); err != nil {
		t.Fatal(err)
	}
	var taken []*os.File // connections, say
	for {
		f, err := os.Open("/dev/null")
		if err != nil {
			break
		}
		taken = append(taken, f)
	}
	for _, f := range taken[:left] {
		_ = f.Close()
	}
	f()
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	for _, f := range taken[left:] {
		_ = f.Close()
	}
}

// TestDescriptorsAreCounted: not parallel, likewise.
func TestDescriptorsAreCounted(t *testing.T) {
	for _, left := range []int{0, 1, spareDescriptors - 1, spareDescriptors} {
		withDescriptors(t, left, func() {
			if err := spareForCold(0); errors.Is(err, syscall.EMFILE) != (left < spareDescriptors) {
				t.Errorf("with %d left: %v", left, err)
			}
		})
	}
}

// TestWhatIsDamageOfTheColdStore: Badger tells a cause by its text. As root, no test has a file that it may not open.
func TestWhatIsDamageOfTheColdStore(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error][2]bool{
		syscall.ENOENT: {true, true}, syscall.EIO: {false, true}, syscall.EACCES: {}, syscall.ESTALE: {}, syscall.ENODEV: {},
	} {
		err := errors.New("while opening 000001.sst error: " + cause.Error())
		if got := [2]bool{isColdDamage(err, false), isColdDamage(err, true)}; got != want {
			t.Errorf("%v: at once and when it has lasted: %v", cause, got)
		}
	}
}

// TestColdStoreDeniedForADay: it is tried soon enough still, and the first I/O error has not lasted a day.
func TestColdStoreDeniedForADay(t *testing.T) {
	t.Parallel()
	var f coldRefusal
	for at := time.Now().Add(-24 * time.Hour); at.Before(time.Now()); at = f.retryAt {
		f.note(syscall.ESTALE, at)
	}
	if pause := f.retryAt.Sub(f.at); pause > maxOpenPause || f.isFinal() {
		t.Errorf("the next attempt is after %s; final: %t", pause, f.isFinal())
	}
}
