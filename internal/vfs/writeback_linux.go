package vfs

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"
)

var _ writeBacker = (*osFile)(nil)

func (f *osFile) startWriteBack(off, n int64) (done bool, err error) {
	return f.syncRange(off, n, unix.SYNC_FILE_RANGE_WRITE)
}

func (f *osFile) awaitWriteBack(off, n int64) (done bool, err error) {
	return f.syncRange(off, n, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
}

func (f *osFile) dropCached(n int64) {
	_ = withFD(f.File, func(fd int) error { return unix.Fadvise(fd, 0, n, unix.FADV_DONTNEED) }) // advice that is not taken costs memory alone
}

// isOverlay reports whether f is on overlayfs, as in a container without a volume. There
// sync_file_range succeeds and writes nothing, because the pages belong to the file underneath.
func (f *osFile) isOverlay() bool {
	var st unix.Statfs_t
	err := withFD(f.File, func(fd int) error { return unix.Fstatfs(fd, &st) })
	return err == nil && st.Type == unix.OVERLAYFS_SUPER_MAGIC
}

func (f *osFile) syncRange(off, n int64, flags int) (done bool, err error) {
	if f.isOverlay() {
		return false, nil
	}
	err = withFD(f.File, func(fd int) error { return unix.SyncFileRange(fd, off, n, flags) })
	if isUnsupported(err) || errors.Is(err, unix.ESPIPE) || errors.Is(err, unix.EINVAL) {
		return false, nil
	}
	if err != nil {
		return true, wrapOS(&fs.PathError{Op: "sync_file_range", Path: f.Name(), Err: err})
	}
	return true, nil
}
