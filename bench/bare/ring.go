package main

import (
	"errors"
	"slices"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// ring is a file that is written round and round, in whole blocks.
type ring struct {
	file     vfs.File
	size, at int64
	blocks   []byte
}

// newRing makes the file, and writes all of it once: the first write to a block takes longer.
func (s *settings) newRing(files vfs.FS, name string) (*ring, error) {
	f, err := files.Create(name)
	if err != nil {
		return nil, err
	}
	vfs.WriteDirectly(f)
	r := &ring{file: f, size: s.ringBytes}
	for piece := make([]byte, 1<<20); r.at < r.size; {
		if err := r.append(piece); err != nil {
			return nil, errors.Join(err, f.Close())
		}
	}
	return r, nil
}

// append returns when p is durable.
func (r *ring) append(p []byte) error {
	size := (len(p) + vfs.DirectBlock - 1) / vfs.DirectBlock * vfs.DirectBlock
	if r.at+int64(size) > r.size {
		r.at = 0
	}
	r.blocks = slices.Grow(r.blocks[:0], size)
	if _, err := r.file.WriteAt(append(r.blocks, p...)[:size], r.at); err != nil {
		return err
	}
	r.at += int64(size)
	return r.file.SyncData()
}
