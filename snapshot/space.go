package snapshot

import (
	"errors"
	"fmt"
	"path"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// spaceEvery is how many bytes of a file are written between two looks at the free
// space.
const spaceEvery = 1 << 20

// room checks that n more bytes of a file that has, or will have, size bytes leave
// what must be left. A quarter more than the reserve is kept by large files: the log
// store, which is out of room below the reserve, must not be driven in and out of it.
func (s *Store) room(group uint64, size, n int64) error {
	if s.reserve == 0 {
		return nil
	}
	keep := s.reserve + s.reserve/4
	if uint64(size) <= s.reserve/4 {
		keep = s.reserve / 2
	}
	s.mu.Lock()
	if size <= s.allowed[group] {
		keep = 0
	}
	s.mu.Unlock()
	need := keep + uint64(n)
	free, err := s.fs.Free(s.dir)
	if err == nil && free < need && s.yield != nil && s.yield() {
		free, err = s.fs.Free(s.dir)
	}
	if err == nil && free < need && s.dropAside() {
		free, err = s.fs.Free(s.dir)
	}
	if err != nil {
		return nil // the disk says by itself when it is full
	}
	if free < need {
		return fmt.Errorf("%w: %d bytes are free, %d are needed with what is kept in reserve", vfs.ErrNoSpace, free, need)
	}
	return nil
}

// HasRoom reports whether n more bytes would leave what must be left. Unlike a file that is
// written, it frees nothing for them.
func (s *Store) HasRoom(n uint64) bool {
	free, err := s.fs.Free(s.dir)
	return err != nil || free >= s.reserve+s.reserve/4+n
}

// Fits reports whether n more bytes fit on the disk at all.
func (s *Store) Fits(n int64) bool {
	free, err := s.fs.Free(s.dir)
	return err != nil || free >= uint64(n)
}

// AllowReserve lets a group's files of up to size bytes use the whole reserve, until the next call. It is for
// a snapshot that frees more than it takes.
func (s *Store) AllowReserve(group uint64, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if size <= 0 {
		delete(s.allowed, group)
		return
	}
	if s.allowed == nil {
		s.allowed = make(map[uint64]int64)
	}
	s.allowed[group] = size
}

// dropAside removes what was set aside of all groups, and reports whether there was any:
// a damaged file is only kept for a look at it, and may take the room in which it is to
// be fetched again.
func (s *Store) dropAside() bool {
	s.mu.Lock()
	look := s.mayHaveAside
	s.mayHaveAside = false
	s.mu.Unlock()
	if !look {
		return false
	}
	groups, err := s.Groups()
	dropped := false
	for _, group := range groups {
		names, lerr := s.listDir(s.groupDir(group))
		err = errors.Join(err, lerr)
		for _, name := range names {
			if path.Ext(name) == badSuffix {
				err = errors.Join(err, s.removeIfThere(path.Join(s.groupDir(group), name)))
				dropped = true
			}
		}
	}
	if dropped || err != nil {
		s.logger.Warn("damaged snapshots that were set aside are removed: their room is needed", "err", err)
	}
	return dropped
}
