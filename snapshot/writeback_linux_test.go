package snapshot

import (
	"bytes"
	"io"
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// cachedBytes tells how much of a file is in the page cache.
func cachedBytes(t *testing.T, name string, size int64) int64 {
	t.Helper()
	f, err := os.Open(name)
	must(t, err)
	defer f.Close()
	mapped, err := unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	defer unix.Munmap(mapped)
	pages := make([]byte, len(mapped)/os.Getpagesize()+1)
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(size), uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		t.Fatal(errno)
	}
	return int64(bytes.Count(pages, []byte{1}) * os.Getpagesize())
}

// A large snapshot that is made, sent, received and loaded is whole, and does not fill the page cache.
func TestLargeSnapshotIsNotCached(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var st unix.Statfs_t
	must(t, unix.Statfs(dir, &st))
	if st.Type != unix.EXT4_SUPER_MAGIC && st.Type != unix.XFS_SUPER_MAGIC {
		t.Skip("other file systems may keep their files in memory")
	}
	s, err := OpenStore(Options{FS: vfs.OS{}, Dir: dir})
	must(t, err)
	ref := makeSnap(t, s, 1, testHead(9), bytes.Repeat([]byte{7}, uncachedFrom+2*writeBackPiece))
	from, err := s.Raw(1, ref, 0)
	must(t, err)
	defer from.Close()
	to, err := s.Receive(2, ref)
	must(t, err)
	defer to.Close()
	_, err = io.Copy(to, from)
	must(t, err)
	must(t, to.Commit())
	for group, whose := range map[uint64]string{1: "maker's", 2: "receiver's"} {
		if n := cachedBytes(t, s.snapPath(group, ref), ref.Size); n > ref.Size/4 {
			t.Errorf("%d of the %s %d bytes are cached", n, whose, ref.Size)
		}
	}
	loaded, err := s.Open(2, ref)
	must(t, err)
	defer func() { _ = loaded.Close() }()
	loaded.BypassCache()
	_, err = io.Copy(io.Discard, loaded)
	must(t, err)
	if n := cachedBytes(t, s.snapPath(2, ref), ref.Size); n > ref.Size/4 {
		t.Errorf("%d of %d bytes are cached after a load", n, ref.Size)
	}
	must(t, s.Verify(2, ref))
}
