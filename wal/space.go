package wal

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// space is what the log knows of the free space on its disk.
type space struct {
	*env

	mu    sync.Mutex    // held to change the fields below
	low   atomic.Bool   // free space is below the reserve
	free  atomic.Uint64 // space at the last look
	blind bool          // the free space could not be told at the last look

	starved atomic.Pointer[starved]
	ballast ballast
}

// starved is when a new segment could not be made although enough space is free: for want
// of a descriptor or an inode, or since a quota is used up.
type starved struct {
	err error
	at  time.Time
}

// starvedTime is for how long a log that could not make a new segment, with space free, says so:
// whoever waits for it asks many times a second, and each attempt is logged.
const starvedTime = time.Second

// health returns ErrDiskFull or nil. With look it asks the file system.
func (s *space) health(look bool) error {
	switch starved := s.starved.Load(); {
	case starved != nil && time.Since(starved.at) < starvedTime:
		return starved.err
	case look && s.check(), !look && s.low.Load():
		return s.fullError()
	}
	return nil
}

// fullError is ErrDiskFull with how much must be free, and where.
func (s *space) fullError() error {
	return fmt.Errorf("%w: less than %d bytes are free in %s", ErrDiskFull, s.opts.ReserveBytes, s.dir)
}

// check looks at the free space and reports whether it is low. It takes
// an eighth more than the reserve to get out of it, so that it does not flap.
func (s *space) check() bool {
	free, err := s.fs.Free(s.dir)
	s.mu.Lock()
	was, blind := s.low.Load(), s.blind
	low := was
	if err == nil {
		bound := s.opts.ReserveBytes
		if was {
			bound += bound / 8
		}
		low = free < bound
		s.free.Store(free)
	}
	s.low.Store(low)
	s.blind = err != nil
	s.mu.Unlock()
	if low != was {
		s.run.wakeReclaim() // it frees more when space is low, spares too, and may write cold again when it is not
		s.logger.Warn("wal: free space", "dir", s.dir, "free", free, "reserve", s.opts.ReserveBytes, "full", low)
	}
	if err != nil && !blind {
		s.logger.Warn("wal: cannot tell the free space", "dir", s.dir, "error", err)
	}
	return low
}

// hotBytes is how much the segments may hold before what is needed moves. It shrinks
// with the free space, so that nobody else on the disk finds it full of what could be elsewhere.
func (s *space) hotBytes() int64 {
	return s.opts.HotBytes + min(s.opts.RoomyBytes, int64(s.free.Load()/4))
}

// hotBytesFor is hotBytes for segments that hold so many entries in so many bytes, and go on like that. Small entries
// reach roomyEntries first.
func (s *space) hotBytesFor(entries int, bytes int64) int64 {
	if entries == 0 {
		return s.hotBytes()
	}
	return min(s.hotBytes(), max(s.opts.HotBytes, bytes/int64(entries)*roomyEntries))
}

// peakBytes is what the log's files may take for a while: twice what the segments hold on a
// roomy disk, as long as four times as much is free.
func (s *space) peakBytes() int64 {
	if s.opts.RoomyBytes <= 0 {
		return 0
	}
	return min(2*(s.opts.HotBytes+s.opts.RoomyBytes), int64(s.free.Load()/4))
}
