package wal

import (
	"path"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// segment is one file of the log.
type segment struct {
	number uint64
	name   string // base name
	file   vfs.File
	size   int64 // of the file
	end    int64 // where its batches end
	seed   uint32
	begun  time.Time // zero: by an earlier process

	// damaged says that not all that was durable in it can be read. Such a file
	// is kept under another name when its turn to go comes. index.mu, since Open.
	damaged bool
	// keep has the file kept like a damaged one, because it may hold all that is left of groups that
	// were quarantined for a missing segment. Set by Open.
	keep bool

	// For CheckFiles.
	freeing      atomic.Bool  // Reclaim has begun to remove the file
	newestBatch  atomic.Int64 // offset of the last batch that this process wrote; 0: none
	checkedBatch int64        // newestBatch at the previous check

	live      int   // entries in it that some group still needs; index.mu
	liveBytes int64 // what their records take; index.mu
	bases     int   // groups whose base it is; index.mu

	// How often the disk has refused what was to move out of it, and when that was counted last; reclaimer.mu.
	refusals  int
	refusedAt time.Time

	refs atomic.Int32 // one for the log itself, one for each read under way

	uncached bool // recovery has read it past the page cache, and so do later reads
}

// isDead reports whether no group needs the segment. The caller holds index.mu.
func (s *segment) isDead() bool { return s.live == 0 && s.bases == 0 }

func (s *segment) acquire() { s.refs.Add(1) }

// release closes the file when the last user has gone.
func (s *segment) release() error {
	if s.refs.Add(-1) == 0 && s.file != nil {
		return s.file.Close()
	}
	return nil
}

// createSegment makes a segment that starts with head, durable when it
// returns: written under a temporary name, synced, renamed, directory synced.
// So a segment with a broken head is always damage, never a crash.
func createSegment(fs vfs.FS, dir string, head *segmentHead, size int64) (*segment, error) {
	temporary := path.Join(dir, segmentName(head.number)+temporarySuffix)
	f, err := fs.Create(temporary)
	if err != nil {
		return nil, err
	}
	if err := f.Preallocate(size); err != nil {
		_ = f.Close()
		_ = fs.Remove(temporary)
		return nil, err
	}
	return beginSegment(fs, dir, head, f, temporary, size)
}

// beginSegment makes a file of a temporary name, and of a size that has room for
// head, a segment.
func beginSegment(fs vfs.FS, dir string, head *segmentHead, f vfs.File, temporary string, size int64) (*segment, error) {
	content := head.encode()
	s := &segment{number: head.number, name: segmentName(head.number), size: size, end: int64(align(len(content)))}
	s.seed, s.begun = segmentSeed(head.identity, head.number), time.Now()
	final := path.Join(dir, s.name)
	vfs.WriteDirectly(f)
	_, err := f.WriteAt(padBlock(content, 0, size), 0)
	if err == nil {
		err = f.Sync()
	}
	// To sync the directory takes a descriptor. One is held until then, so that the want of
	// it is met here, where nothing has happened yet.
	var held vfs.File
	if err == nil {
		held, err = fs.Open(temporary)
	}
	if err == nil {
		err = fs.Rename(temporary, final)
		_ = held.Close()
	}
	if err != nil {
		_ = f.Close()
		_ = fs.Remove(temporary)
		return nil, err
	}
	if err := syncNames(fs, dir); err != nil {
		_ = f.Close()
		return nil, &afterRenameError{err}
	}
	s.file = f
	s.refs.Store(1)
	return s, nil
}

// syncNames makes the names of the files in dir durable. If the process has no descriptor
// to open dir, it waits for one, ten seconds at most: until then a new name can neither be
// relied on nor taken back.
func syncNames(fs vfs.FS, dir string) error {
	err := fs.SyncDir(dir)
	for tries := 0; noDescriptor(err) && tries < 1000; tries++ {
		time.Sleep(10 * time.Millisecond)
		err = fs.SyncDir(dir)
	}
	return err
}

// afterRenameError says that a new segment has its name already, so that
// trying again is not safe.
type afterRenameError struct{ error }

func (e *afterRenameError) Unwrap() error { return e.error }
