package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrDisplaced says that a name no longer refers to the file in use: the file or a directory
// above it was deleted, renamed, replaced, unmounted or mounted over. It is not fs.ErrNotExist,
// which callers often take to mean "create it".
var ErrDisplaced = errors.New("deleted, moved or replaced while in use")

// nameChecker is a File that can tell whether a name refers to it.
type nameChecker interface {
	HasName(name string) (bool, error)
}

// CheckName returns ErrDisplaced if name does not refer to the open file f. Any other error means
// that the file system could not tell. Files without a HasName method always pass.
func CheckName(f File, name string) error {
	c, ok := f.(nameChecker)
	if !ok {
		return nil
	}
	same, err := c.HasName(name)
	return displacement(name, same, err)
}

// CheckInfo is CheckName for a file of the operating system that another library holds open.
func CheckInfo(info fs.FileInfo, name string) error {
	same, err := isSameFile(info, name)
	return displacement(name, same, err)
}

func displacement(name string, same bool, err error) error {
	if err == nil && !same || isGone(err) {
		return fmt.Errorf("%s: %w", name, ErrDisplaced)
	}
	return err
}

// isGone reports whether an error says that a path leads nowhere, as opposed to a fault that may pass.
func isGone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) || errors.Is(err, syscall.ESTALE)
}

func isSameFile(info fs.FileInfo, name string) (bool, error) {
	named, err := os.Stat(filepath.FromSlash(name))
	return err == nil && os.SameFile(info, named), err
}

// An open file keeps its inode number from being reused, so a copy never compares equal.
func (f *osFile) HasName(name string) (bool, error) {
	info, err := f.Stat()
	if err != nil {
		return false, err
	}
	return isSameFile(info, name)
}
