package vfs

import (
	"errors"

	"golang.org/x/sys/unix"
)

// hugePage is the size of a transparent huge page, where pages have 4 KiB.
const hugePage = 2 << 20

// mapHugePages maps n bytes for good, and asks the kernel to back them with huge pages when they
// are first used. If it has none, or they are turned off, it takes ordinary ones.
func mapHugePages(n int) ([]byte, error) {
	mapped, err := unix.Mmap(-1, 0, n+hugePage, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, err
	}
	b := alignUp(mapped, hugePage)[:n:n]
	if err := unix.Madvise(b, unix.MADV_HUGEPAGE); err != nil {
		return nil, errors.Join(err, unix.Munmap(mapped))
	}
	return b, nil
}
