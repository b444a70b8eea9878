package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/errno"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// ColdStore keeps the records of entries that moved out of the segments. The
// log does not trust it: every record has a checksum, and the manifest in
// the log alone says what must be there. Implementations are safe for
// concurrent use.
type ColdStore interface {
	// Put stores records; a record of the same key is replaced. The log calls
	// Sync before it relies on them. After an error the store may hold any
	// subset of them.
	Put(records []ColdRecord) error
	// Get returns the records of a group from lo up to hi (exclusive), in
	// order: as many as follow each other without a gap, fewer when they
	// exceed maxBytes, none if lo is missing. The caller owns them.
	Get(group, lo, hi, maxBytes uint64) ([][]byte, error)
	// Delete removes all records from one key up to another (exclusive). An Erasure relies on
	// it, except in the log's own Badger.
	Delete(from, to ColdKey) error
	// Sync makes durable what Put and Delete have done.
	Sync() error
	Close() error
}

// ColdKey names a record. Keys are ordered by group, then by index.
type ColdKey struct{ Group, Index uint64 }

// endOfColdKeys is behind those of all records.
var endOfColdKeys = ColdKey{Group: 1<<64 - 1, Index: 1<<64 - 1}

// ColdRecord is one entry, encoded; the bytes are the log's, for the call.
type ColdRecord struct {
	Key   ColdKey
	Bytes []byte
}

func compareColdKeys(a, b ColdKey) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Index, b.Index))
}

// coldRange is a range that the manifest has given up.
type coldRange struct{ group, first, last uint64 }

// coldTier is the cold store as the log uses it: opened when first needed,
// never written again after an error, closed when nobody reads it.
type coldTier struct {
	*env
	index *index

	// use is held for reading by whoever works with the store, so that Close
	// does not take its memory maps away under a reader.
	use sync.RWMutex

	mu       sync.Mutex // held while the store opens
	store    ColdStore
	own      bool // opened by the log
	closed   bool
	refusal  coldRefusal
	verified bool // all tables have passed: see coldverify.go

	unreadable coldRefusal // of a table that is to be verified; it belongs to the reclaimer

	// Who asks for these must not wait for the store to open.
	failed    atomic.Pointer[coldFailure] // of a write
	refused   atomic.Pointer[coldFailure] // of the last attempt to open or verify it
	badger    atomic.Pointer[ownStore]    // the store, while the log has its own open
	verifying atomic.Bool                 // that store is open, and read-only with errUnverified
}

type coldFailure struct{ error }

// ownStore is what the log asks of the store that it has opened itself, beyond ColdStore. It is an interface
// because Go compiles the generic types inside Badger again in every package that can reach them from a Log.
type ownStore interface {
	checkAnchor() error
	tableBytes() uint64
	holdsAtMost(limit uint64) (bool, error)
}

// maxOpenPause is how long it takes at most until a cause that somebody has mended is found gone. An
// attempt may leak, so they are few.
const maxOpenPause = time.Hour

// coldRefusal is what is known of a store that does not open.
type coldRefusal struct {
	err         error // of the last attempt
	at, retryAt time.Time
	lasted      time.Duration // in I/O errors, until that attempt
}

// isFinal reports whether the disk has had its time, if an attempt fails now.
func (f *coldRefusal) isFinal() bool {
	return errno.InText(f.err, syscall.EIO) && f.lasted+waited(time.Since(f.at)) >= diskPatience
}

// note notes an attempt that has failed. Badger leaves goroutines behind when it does, so the next one
// comes after twice the pause.
func (f *coldRefusal) note(err error, now time.Time) {
	if f.lasted += waited(now.Sub(f.at)); !errno.InText(f.err, syscall.EIO) {
		f.lasted = 0
	}
	f.err, f.at, f.retryAt = err, now, now.Add(min(max(2*f.retryAt.Sub(f.at), time.Second), maxOpenPause))
}

// forReading returns the store for reading; the caller calls release.
func (c *coldTier) forReading() (store ColdStore, release func(), err error) {
	c.use.RLock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		c.use.RUnlock()
		return nil, nil, ErrClosed
	}
	if c.store == nil {
		if err := c.openLocked(); err != nil {
			c.refused.Store(&coldFailure{err})
			c.use.RUnlock()
			return nil, nil, err
		}
		c.refused.Store(nil)
	}
	return c.store, c.use.RUnlock, nil
}

// openLocked opens Badger; the caller holds coldTier.mu. A store that does not
// open, on a disk that is fine, is set aside, and an empty one takes its place: what
// was in it is damage, as the manifest says, and what comes goes cold again.
func (c *coldTier) openLocked() error {
	if time.Now().Before(c.refusal.retryAt) {
		return c.refusal.err
	}
	if err := c.roomForMaps(); err != nil {
		return fmt.Errorf("the cold store is not opened: %w", err)
	}
	dir := path.Join(c.dir, coldDirectoryName)
	if err := cmp.Or(vfs.MayChange(c.fs, dir), roomForCold(dir)); err != nil {
		return err
	}
	open := openUnverified
	if c.verified {
		open = openBadger
	}
	s, err := open(dir, c.logger)
	switch {
	case err == nil:
	case isShortage(err):
		return fmt.Errorf("%w: the cold store does not open at present: %w", ErrDiskFull, err)
	case !isColdDamage(err, c.refusal.isFinal()):
		c.logger.Warn("wal: cold store cannot be read, and is tried again", "dir", dir, "error", err)
	default:
		aside, aerr := setColdAside(dir)
		c.logger.Error("wal: cold store does not open", "dir", dir, "error", err, "aside", aside, "aside error", aerr)
		if aerr == nil {
			c.index.noteColdLost()
			s, err = openBadger(dir, c.logger)
		}
	}
	if err != nil {
		c.refusal.note(fmt.Errorf("wal: open cold store: %w", err), time.Now())
		return c.refusal.err
	}
	c.store, c.own = s, true
	if own, ok := s.(*badgerCold); ok {
		c.badger.Store(new(ownStore(own)))
		if errors.Is(own.readOnly, errUnverified) {
			c.verifying.Store(true)
		} else if own.readOnly != nil {
			_ = c.fail(own.readOnly) // Faults reports it before the first write
		}
	}
	return nil
}

// isShortage reports whether an error is for lack of a lock, descriptors or memory, which may end.
func isShortage(err error) bool {
	return errno.InText(err, syscall.EAGAIN, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM)
}

// isColdDamage reports whether it is the store's own fault that it does not open. An I/O error is when it has lasted.
// Permissions, and a server or a file system that does not serve, never are: an empty store would mend nothing.
func isColdDamage(err error, lasted bool) bool {
	if errno.InText(err, syscall.EIO) {
		return lasted
	}
	return !errno.InText(err, syscall.EACCES, syscall.EPERM, syscall.ENOLCK, syscall.ENODEV, syscall.ESTALE, syscall.ETIMEDOUT, syscall.ENOTCONN)
}

// retry tries to open a store that did not: nobody may ask for it for days, and the next refusal
// would then pass for one that has lasted so long.
func (c *coldTier) retry() {
	if c.refused.Load() == nil {
		return
	}
	if _, release, err := c.forReading(); err == nil { // else Stats go on to say so
		release()
	}
}

// setColdAside renames the directory of a store that does not open, and says as what.
// It does nothing where no file can be written there: then that may be why.
func setColdAside(dir string) (string, error) {
	if err := probeDirectory(vfs.OS{}, dir); err != nil {
		return "", err
	}
	for i := 1; ; i++ {
		aside := fmt.Sprintf("%s.damaged.%d", dir, i)
		if there, err := (vfs.OS{}).Exists(aside); err != nil {
			return "", err
		} else if there {
			continue
		}
		return aside, errors.Join(vfs.OS{}.Rename(dir, aside), vfs.OS{}.SyncDir(path.Dir(dir)))
	}
}

// probeDirectory checks that a new file can be written there. Of two calls at once, one may not find it to remove.
func probeDirectory(fsys vfs.FS, dir string) error {
	probe := path.Join(dir, "PROBE")
	f, err := fsys.Create(probe)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, 4096), 0)
	return errors.Join(err, f.Sync(), f.Close(), fsys.Remove(probe))
}

// forWriting returns the store for writing, unless a write to it has failed:
// what it holds since then is unknown. After errUnverified, the caller tries again.
func (c *coldTier) forWriting() (store ColdStore, release func(), err error) {
	if f := c.failed.Load(); f != nil {
		return nil, nil, f.error
	}
	if own := c.badger.Load(); own != nil {
		if err := (*own).checkAnchor(); errors.Is(err, vfs.ErrDisplaced) {
			return nil, nil, c.index.fail("storage", err)
		}
	}
	if c.opts.Cold == nil { // Badger that gets no file for its next memtable does not even read any more
		if err := spareForCold(0); err != nil {
			return nil, nil, err
		}
	}
	if err := c.verify(); err != nil {
		return nil, nil, err
	}
	return c.forReading()
}

func (c *coldTier) fail(err error) error {
	c.failed.CompareAndSwap(nil, &coldFailure{fmt.Errorf("wal: cold store has failed, nothing more moves to it: %w", err)})
	return c.failed.Load().error
}

func (c *coldTier) hasFailed() bool { return c.failed.Load() != nil || c.refused.Load() != nil }

// roomForMaps checks that Badger may open or close. It writes then, through memory
// maps: a full disk under them kills the process.
func (c *coldTier) roomForMaps() error {
	if free, err := c.fs.Free(c.dir); err == nil && free < coldMargin {
		return fmt.Errorf("%w: %d bytes are free, less than %d", ErrDiskFull, free, coldMargin)
	}
	return nil
}

// close waits for readers, and closes the store if the log has opened it. On a full
// disk it leaves Badger open, which finds everything at the next start, as after a
// crash; until this process ends, it keeps its files locked.
func (c *coldTier) close() error {
	c.use.Lock()
	defer c.use.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.badger.Store(nil)
	if c.store == nil || !c.own {
		return nil
	}
	if err := c.roomForMaps(); err != nil {
		return fmt.Errorf("the cold store is not closed: %w", err)
	}
	return c.store.Close()
}

// roomForCold checks that there are as many descriptors as Badger takes when it opens: with too few it
// ends the process.
func roomForCold(dir string) error {
	names, err := vfs.OS{}.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: the cold store is not listed: %w", ErrDiskFull, err)
	}
	return spareForCold(len(names))
}

// spareDescriptors is more than Badger opens for a write, and the compactions that follow it.
const spareDescriptors = 16

// spareForCold checks that the process may open so many more files, and spareDescriptors.
func spareForCold(n int) error {
	if err := vfs.CanOpen(n + spareDescriptors); err != nil {
		return fmt.Errorf("%w: no descriptors for the cold store: %w", ErrDiskFull, err)
	}
	return nil
}
