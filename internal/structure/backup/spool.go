package backup

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// spool is a temporary file for sections that cannot be stored until a later one has been read.
type spool struct {
	fs      vfs.FS
	dir     string
	reserve uint64 // free space that the file leaves to a running node

	file vfs.File // nil until the first write
	name string   // empty if the open file could be unlinked
	size int64
}

func (s *spool) Write(p []byte) (int, error) {
	if free, err := s.fs.Free(s.dir); err == nil && free < s.reserve+uint64(len(p)) {
		return 0, fmt.Errorf("%w: %d bytes are free in %s, and %d are kept in reserve", vfs.ErrNoSpace, free, s.dir, s.reserve)
	}
	if s.file == nil {
		name := path.Join(s.dir, "restore-"+rand.Text()+".tmp")
		file, err := s.fs.Create(name)
		if err != nil {
			return 0, err
		}
		if s.file = file; s.fs.Remove(name) != nil { // Windows keeps an open file
			s.name = name
		}
	}
	n, err := s.file.WriteAt(p, s.size)
	s.size += int64(n)
	return n, err
}

// since returns what was written from an offset on.
func (s *spool) since(start int64) io.Reader { return io.NewSectionReader(s.file, start, s.size-start) }

func (s *spool) close() error {
	if s == nil || s.file == nil {
		return nil
	}
	err := s.file.Close()
	if s.name != "" {
		err = errors.Join(err, s.fs.Remove(s.name))
	}
	return err
}
