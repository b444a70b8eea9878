package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// FormatFile returns the name of the file that identifies the log in dir. An open log never replaces it.
func FormatFile(dir string) string { return path.Join(dir, formatName) }

// Fail stops all writing permanently, as a failed sync does. It is for faults that only the log's
// owner can see.
func (l *Log) Fail(cause error) { _ = l.index.fail("storage", cause) }

// CheckFiles verifies that a restart would find the segments and the cold store that the log is using.
// Writes to a deleted or replaced file succeed, so nothing else notices. If a file is displaced, the
// log fails (ErrFailed). Any other error means that the file system could not tell.
//
// It takes a few system calls for each segment and does not block commits. The owner calls it
// periodically, from one goroutine.
func (l *Log) CheckFiles() error {
	l.index.mu.RLock()
	err := l.index.usableLocked()
	segments := slices.Clone(l.index.order)
	for _, s := range segments {
		s.acquire()
	}
	l.index.mu.RUnlock()
	var displaced, unknown error
	note := func(err error) {
		if errors.Is(err, vfs.ErrDisplaced) {
			displaced = cmp.Or(displaced, err)
		}
		unknown = cmp.Or(unknown, err)
	}
	for _, s := range segments {
		if err == nil {
			note(l.checkSegment(s))
		}
		note(s.release())
	}
	if err != nil {
		return err
	}
	if own := l.cold.badger.Load(); own != nil {
		note((*own).checkAnchor())
	}
	if displaced != nil {
		return l.index.fail("storage", displaced)
	}
	return unknown
}

func (l *Log) checkSegment(s *segment) error {
	name := path.Join(l.dir, s.name)
	err := vfs.CheckName(s.file, name)
	if err == nil {
		err = s.checkContent(name)
	}
	if s.freeing.Load() { // read last: Reclaim sets it before it renames the file
		return nil
	}
	return err
}

// checkContent detects a segment that was truncated or overwritten in place, as cp does. It reads the
// batch that was the newest at the previous check: later ones may have been written into the copy.
func (s *segment) checkContent(name string) error {
	size, err := s.file.Size()
	if err != nil {
		return err
	}
	if size < s.size {
		return fmt.Errorf("%s: cut from %d to %d bytes: %w", name, s.size, size, vfs.ErrDisplaced)
	}
	newest := s.newestBatch.Load()
	at := cmp.Or(s.checkedBatch, newest)
	if s.checkedBatch = newest; at == 0 {
		return nil
	}
	var header [batchHeaderSize]byte
	if _, err := s.file.ReadAt(header[:], at); err != nil && err != io.EOF {
		return err
	}
	if _, ok := parseBatchHeader(header[:], at, s.seed); !ok {
		return fmt.Errorf("%s: the batch at offset %d is overwritten: %w", name, at, vfs.ErrDisplaced)
	}
	return nil
}
