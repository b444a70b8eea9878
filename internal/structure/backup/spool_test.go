package backup

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/vfs"
)

func TestSpoolLeavesTheReserve(t *testing.T) {
	t.Parallel()
	const reserve, piece = 1 << 20, 64 << 10
	disk := memfs.New()
	disk.SetCapacity(2 * reserve)
	s := &spool{fs: disk, dir: "/", reserve: reserve}
	var err error
	for err == nil {
		_, err = s.Write(make([]byte, piece))
	}
	if !errors.Is(err, vfs.ErrNoSpace) || s.size > reserve || s.size < reserve-piece {
		t.Errorf("%d bytes were written: %v", s.size, err)
	}
	if err := s.close(); err != nil {
		t.Error(err)
	}
}
