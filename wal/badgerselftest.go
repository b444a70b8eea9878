package wal

import (
	"errors"
	"os"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// The compaction gate depends on a line of Badger's log, and the program's module may select a Badger that
// words it differently or logs it later. A version number would not tell, since a module can be replaced.
// So the first store that a process opens runs one compaction in a scratch database, and watches it.

const (
	selfTestDirectory = "selftest" // inside the store's directory
	selfTestKeys      = 3
	// selfTestHold is how long the test holds the compaction, for a table to appear that does not wait for the logger.
	selfTestHold = 20 * time.Millisecond
)

// errNoGate says that the linked Badger could lose records in a compaction.
var errNoGate = errors.New("this version of github.com/dgraph-io/badger/v4 does not let CopyCat pause its compactions, " +
	"which can then lose entries: build the program with the version in CopyCat's go.mod")

// gateWorks is set once the linked Badger has passed the self-test.
var gateWorks atomic.Bool

// checkLinkedBadger is checkGate for the Badger in this program.
func checkLinkedBadger(dir string) error {
	if gateWorks.Load() {
		return nil
	}
	err := checkGate(dir, badger.Open)
	gateWorks.CompareAndSwap(false, err == nil)
	return err
}

// checkGate returns errNoGate unless a compaction announces its table, and waits for the logger before it creates the file.
func checkGate(dir string, open func(badger.Options) (*badger.DB, error)) (err error) {
	defer contain("self-test", &err)()
	dir = path.Join(dir, selfTestDirectory)
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	watcher := &tableWatcher{dir: dir}
	db, err := open(badgerOptions(dir).WithLogger(watcher).WithSyncWrites(false).WithNumCompactors(0).
		WithMemTableSize(1 << 20).WithValueLogFileSize(1 << 20).WithValueThreshold(1 << 10))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	records := make([]ColdRecord, selfTestKeys)
	for i := range records {
		records[i].Key.Index = uint64(i)
	}
	scratch := &badgerCold{db: db}
	if err := errors.Join(scratch.Put(records), scratch.compact()); err != nil {
		return err
	}
	after, err := vfs.OS{}.List(dir)
	if err != nil {
		return err
	}
	before := watcher.files.Load()
	isNewTable := func(name string) bool { return path.Ext(name) == ".sst" && !slices.Contains(*before, name) }
	if before == nil || !slices.ContainsFunc(after, isNewTable) {
		return errNoGate
	}
	return nil
}

// tableWatcher is the logger of the self-test. It lists the files while it holds the compaction where the gate would.
type tableWatcher struct {
	dir   string
	files atomic.Pointer[[]string]
}

func (*tableWatcher) Errorf(string, ...any)   {}
func (*tableWatcher) Warningf(string, ...any) {}
func (*tableWatcher) Infof(string, ...any)    {}

func (w *tableWatcher) Debugf(format string, args ...any) {
	if announcedKeys(format, args) != selfTestKeys {
		return
	}
	time.Sleep(selfTestHold)
	if files, err := (vfs.OS{}).List(w.dir); err == nil {
		w.files.Store(&files)
	}
}
