package snapshot

import (
	"path"
	"strings"
	"sync"
	"sync/atomic"
)

// directoryBytes is what Size counts for a group's directory. It bounds the directories that are read.
const directoryBytes = 4 << 10

// sizeCache holds the last result of Size.
type sizeCache struct {
	fresh atomic.Bool // no file has come or gone since

	mu           sync.Mutex
	bytes, limit int64
}

// Size returns the bytes that the complete files take, or limit if that is less or they cannot be read.
// It reads the directories only after a change.
func (s *Store) Size(limit int64) int64 {
	c := &s.size
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.fresh.Swap(true) || c.bytes >= c.limit && limit > c.limit {
		bytes, err := s.measure(limit)
		if err != nil {
			c.fresh.Store(false)
			return limit
		}
		c.bytes, c.limit = bytes, limit
	}
	return min(c.bytes, limit)
}

// measure adds up the complete files until they reach limit.
func (s *Store) measure(limit int64) (int64, error) {
	groups, err := s.Groups()
	if err != nil {
		return 0, err
	}
	total := int64(len(groups)) * directoryBytes
	for _, group := range groups {
		if total >= limit {
			break
		}
		names, err := s.listDir(s.groupDir(group))
		if err != nil {
			return 0, err
		}
		for _, name := range names {
			if !strings.HasSuffix(name, snapSuffix) {
				continue
			}
			size, err := s.fileSize(path.Join(s.groupDir(group), name))
			if err != nil {
				return 0, err
			}
			total += size
		}
	}
	return total, nil
}

func (s *Store) fileSize(name string) (int64, error) {
	f, err := s.fs.Open(name)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // it was only read
	return f.Size()
}
