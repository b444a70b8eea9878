package vfs

import "io"

type cacheBypasser interface{ uncached() io.ReaderAt }

// Uncached returns a reader of f for bulk that is read once. It gives the same bytes and errors as f
// does, but where the system allows it, large reads go past the page cache: they push nothing out of
// it, the kernel need not find pages for them, and nothing is read ahead. Each of them waits for the disk.
func Uncached(f File) io.ReaderAt {
	if u, ok := f.(cacheBypasser); ok {
		return u.uncached()
	}
	return f
}
