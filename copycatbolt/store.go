package copycatbolt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

const (
	restoringSuffix = ".restoring"
	replacedSuffix  = ".replaced"
)

// store owns the file at a path. A file that was replaced stays open until its last reader has finished, so a swap
// neither waits for readers nor makes them wait.
type store struct {
	path   string
	life   context.Context // ends when close is called
	end    context.CancelFunc
	closed chan struct{} // when no file is open any more

	mu        sync.Mutex
	current   *file // nil after close. The store counts as one of its users
	openFiles int
	closeErr  error
}

func openStore(path string) (*store, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if err := createIfEmpty(path); err != nil {
		return nil, err
	}
	f, err := openFile(path, path, 0o600)
	if err != nil {
		return nil, err
	}
	if path, err = filepath.EvalSymlinks(path); err == nil { // a rename would replace the link
		err = removeIfPresent(path + restoringSuffix)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	f.users = 1
	life, end := context.WithCancel(context.Background())
	return &store{path: path, life: life, end: end, closed: make(chan struct{}), current: f, openFiles: 1}, nil
}

// createIfEmpty puts an empty database in place of a missing file, or one of zero bytes. bbolt would write it in place, and
// a full disk or a crash would then leave a file that cannot be told from a user's corrupt database.
func createIfEmpty(path string) error {
	placeholder, err := openAs(path, path, 0o600)
	if err != nil {
		return err
	}
	defer abandon(placeholder)
	opened, err := placeholder.Stat()
	if err != nil || !opened.Mode().IsRegular() || opened.Size() > 0 {
		return err
	}
	if err := tryLock(placeholder); err != nil {
		return err
	}
	if path, err = filepath.EvalSymlinks(path); err != nil { // a rename would replace the link
		return err
	}
	// Another process may have written or replaced the file before the lock was taken.
	atPath, err := os.Stat(path)
	if err != nil || !os.SameFile(opened, atPath) || atPath.Size() > 0 {
		return err
	}
	f, err := writeAndRename(path, func(*file) error { return nil })
	if err != nil {
		return err
	}
	return f.Close()
}

func removeIfPresent(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// use calls do with the current file, which stays open until do returns.
func (s *store) use(do func(*file) error) error {
	f, err := s.acquire()
	if err != nil {
		return err
	}
	defer s.release(f)
	return do(f)
}

// read is file.read on the current file.
func (s *store) read(do func(*bolt.Tx) error) error {
	return s.use(func(f *file) error { return f.read(do) })
}

func (s *store) acquire() (*file, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return nil, fmt.Errorf("%s: %w", s.path, copycat.ErrClosed)
	}
	s.current.users++
	return s.current, nil
}

func (s *store) release(f *file) {
	s.mu.Lock()
	f.users--
	isLast := f.users == 0
	s.mu.Unlock()
	if !isLast {
		return
	}
	err := f.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeErr = errors.Join(s.closeErr, err)
	if s.openFiles--; s.openFiles == 0 {
		close(s.closed)
	}
}

// replace has fill write a new file, and swaps that in. With keepOld, the old file remains under another name.
// After an error nothing has changed. After a success, call syncDirectory.
func (s *store) replace(keepOld bool, fill func(*file) error) error {
	locked, err := s.acquire() // its lock keeps other processes out, also if the store is closed meanwhile
	if err != nil {
		return err
	}
	defer s.release(locked)
	next, err := writeAndRename(s.path, func(next *file) error {
		if err := fill(next); err != nil || !keepOld {
			return err
		}
		return s.linkReplaced()
	})
	if err != nil {
		return err
	}
	s.install(next)
	return nil
}

// writeAndRename has fill write a new database, and renames that to path. The caller holds the lock of the file at path.
func writeAndRename(path string, fill func(*file) error) (*file, error) {
	old, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	temporary := path + restoringSuffix
	if err := removeIfPresent(temporary); err != nil {
		return nil, err
	}
	next, err := openFile(temporary, path, 0o600)
	if err != nil {
		return nil, errors.Join(err, removeIfPresent(temporary))
	}
	if err = os.Chmod(temporary, old.Mode().Perm()); err == nil {
		err = fill(next)
	}
	if err == nil {
		err = os.Rename(temporary, path)
	}
	if err != nil {
		return nil, errors.Join(err, next.Close(), os.Remove(temporary))
	}
	return next, nil
}

// linkReplaced gives the file a second name. An earlier file of that name may have lost changes that nobody has saved yet.
func (s *store) linkReplaced() error {
	current, err := os.Stat(s.path)
	if err != nil {
		return err
	}
	replaced := s.path + replacedSuffix
	earlier, err := os.Lstat(replaced)
	if err == nil {
		if os.SameFile(current, earlier) { // an interrupted attempt has linked it
			return nil
		}
		err = renameToNumbered(replaced)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Link(s.path, replaced)
}

// renameToNumbered appends the lowest unused number to the name of a file.
func renameToNumbered(path string) error {
	for n := 1; ; n++ {
		numbered := fmt.Sprintf("%s.%d", path, n)
		if _, err := os.Lstat(numbered); errors.Is(err, fs.ErrNotExist) {
			return os.Rename(path, numbered)
		} else if err != nil {
			return err
		}
	}
}

func (s *store) install(next *file) {
	s.mu.Lock()
	next.users = 1
	s.openFiles++
	unused := next // if the store was closed meanwhile
	if s.current != nil {
		unused, s.current = s.current, next
	}
	s.mu.Unlock()
	s.release(unused)
}

func (s *store) syncDirectory() error {
	dir, err := os.Open(filepath.Dir(s.path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// close refuses new users, and waits for the others until ctx ends.
func (s *store) close(ctx context.Context) error {
	s.end()
	s.mu.Lock()
	f := s.current
	s.current = nil
	s.mu.Unlock()
	if f != nil {
		s.release(f)
	}
	select {
	case <-s.closed:
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.openFiles > 0 {
		return fmt.Errorf("%s is still in use: %w", s.path, ctx.Err())
	}
	return s.closeErr
}
