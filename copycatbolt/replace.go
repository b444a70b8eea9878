package copycatbolt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

const (
	restoringSuffix = ".restoring"
	replacedSuffix  = ".replaced"
)

// replace has fill write a new file, and swaps that in. With keepOld, the old file remains under another name.
// After an error nothing has changed. After a success, call syncDirectory.
func (s *store) replace(ctx context.Context, keepOld bool, fill func(*file) error) error {
	select {
	case s.replacing <- struct{}{}:
		defer func() { <-s.replacing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	locked, err := s.acquire() // its lock keeps other processes out, also if the store is closed meanwhile
	if err != nil {
		return err
	}
	defer s.release(locked)
	old, err := os.Stat(s.path)
	if err != nil {
		return err
	}
	next, err := writeAndRename(s.path, old, func(next *file) error {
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

// writeAndRename has fill write a new database, and renames that to path. The new file takes over the owner and the mode of old,
// which is nil if there is no file at path. Otherwise the caller holds that file's lock.
func writeAndRename(path string, old fs.FileInfo, fill func(*file) error) (*file, error) {
	temporary := path + restoringSuffix
	if err := removeIfPresent(temporary); err != nil {
		return nil, err
	}
	next, err := createFile(temporary, path)
	if err != nil {
		return nil, errors.Join(err, removeIfPresent(temporary))
	}
	if old != nil {
		keepOwner(next.osFile, old)
		err = next.osFile.Chmod(old.Mode().Perm())
	}
	if err == nil {
		err = fill(next)
	}
	if err == nil {
		err = os.Rename(temporary, path)
	}
	if errors.Is(err, syscall.EBUSY) {
		err = fmt.Errorf("%w; a file that is mounted by itself cannot be replaced, so mount its directory instead", err)
	}
	if err != nil {
		return nil, errors.Join(err, next.close(), os.Remove(temporary))
	}
	return next, nil
}

// isPermanent reports whether an error of replace would come again until an operator acts.
func isPermanent(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	switch errno {
	case syscall.EBUSY, syscall.EXDEV, syscall.EACCES, syscall.EPERM, syscall.EROFS, syscall.ENOENT, syscall.ENAMETOOLONG:
		return true
	}
	return false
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

// createIfEmpty puts an empty database in place of a missing file, or one of zero bytes. bbolt would write it in place, and
// a full disk or a crash would then leave a file that cannot be told from a user's corrupt database.
func createIfEmpty(path string) error {
	placeholder, err := openAs(path, path, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = placeholder.Close() }() // nothing was written to it
	opened, err := placeholder.Stat()
	if err != nil || !opened.Mode().IsRegular() || opened.Size() > 0 {
		return err
	}
	if err := tryLock(placeholder); err != nil {
		return err
	}
	defer unlock(placeholder)
	if path, err = filepath.EvalSymlinks(path); err != nil { // a rename would replace the link
		return err
	}
	// Another process may have written or replaced the file before the lock was taken.
	atPath, err := os.Stat(path)
	if err != nil || !os.SameFile(opened, atPath) || atPath.Size() > 0 {
		return err
	}
	f, err := writeAndRename(path, atPath, func(*file) error { return nil })
	if err != nil {
		return err
	}
	return f.close()
}

func removeIfPresent(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (s *store) syncDirectory() error { return syncDirectory(filepath.Dir(s.path)) }

func syncDirectory(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
