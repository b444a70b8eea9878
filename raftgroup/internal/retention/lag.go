// Package retention decides how much log a replica keeps before its snapshot, and for whom.
package retention

import (
	"math"
	"sort"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

const (
	// LagBytes is how far a reader may be behind the end of the log and still get every entry: 4 MiB of changes,
	// and half as much again for their headers.
	LagBytes = 6 << 20
	// MaxLagBytes replaces LagBytes where entries are so small that they are mostly headers.
	MaxLagBytes = 6 * LagBytes
	// entryHeader is a little more than an entry takes beyond its changes.
	entryHeader = 80
	// NodeLagBytes bounds what all replicas of a node keep for such readers.
	NodeLagBytes = 256 << 20
	// ExpiredGrace is how long log stays for a subscriber whose session has expired. It may only be cut off.
	ExpiredGrace = time.Hour
	// Nobody is the position of a reader that does not exist.
	Nobody = math.MaxUint64
)

// Weight returns how much of LagBytes an entry of a size uses. Half of the changes' size is allowed for headers there,
// and the rest of a header is free.
func Weight(size uint64) uint64 {
	changes := size - min(size, entryHeader)
	return max(min(size, changes*3/2), size/(MaxLagBytes/LagBytes), 1)
}

// Horizon returns the oldest position that is within LagBytes of the entry last. tailStart returns the index after
// which the log up to last has at most so many bytes.
func Horizon(last uint64, tailStart func(bytes uint64) (uint64, error)) (uint64, error) {
	start, err := tailStart(LagBytes)
	if err != nil || start >= last {
		return start, err
	}
	if mean := LagBytes / (last - start); Weight(mean) < mean {
		return tailStart(min(LagBytes*mean/Weight(mean), MaxLagBytes))
	}
	return start, nil
}

// BytesAfter returns the size of the log after a position, rounded up. It is at most MaxLagBytes. See Horizon for tailStart.
func BytesAfter(position uint64, tailStart func(bytes uint64) (uint64, error)) uint64 {
	const unit = 256 << 10
	return unit * uint64(sort.Search(MaxLagBytes/unit, func(units int) bool {
		start, err := tailStart(uint64(units) * unit)
		return err == nil && start <= position
	}))
}

// Lag describes the readers of a log that may be a little behind. A position is the last index that a reader has.
type Lag struct {
	Horizon uint64   // the oldest position that the log can serve within LagBytes
	Known   []uint64 // of local subscriptions, and on a leader of members
	Unknown uint64   // no reader of unknown position is before this one; Nobody if there is none
}

// Keep lowers a compaction index for the readers within the horizon. reserve is called with a lower index, and
// reports whether the node can afford the log after it within a limit.
//
// Readers of unknown position are usually current. They get only half of the node's budget, so that they
// cannot displace the readers that are known to be behind.
func (l Lag) Keep(index uint64, reserve func(from, limit uint64) bool) uint64 {
	known := index
	for _, position := range l.Known {
		if position >= l.Horizon {
			known = min(known, position)
		}
	}
	if all := max(l.Unknown, l.Horizon); all < known && reserve(all, NodeLagBytes/2) {
		return all
	}
	if known < index && reserve(known, NodeLagBytes) {
		return known
	}
	return index
}

// Remote is what a replica knows of subscribers on other nodes without being their leader. It may become
// their leader, or be asked for entries by a subscriber that has lost its replica.
type Remote struct {
	current      uint64 // all of them had the log up to here
	expiredIndex uint64 // of the last expiry of a session
	graceEnd     time.Time
}

// OnExpired records that a session has expired at an index.
func (r *Remote) OnExpired(index uint64, now time.Time) {
	r.expiredIndex, r.graceEnd = index, now.Add(ExpiredGrace)
}

// OnAllCurrent records that the node of every live session has the log up to an index, and reports whether that is news.
func (r *Remote) OnAllCurrent(index uint64, now time.Time) bool {
	if now.Before(r.graceEnd) || index <= r.current {
		return false
	}
	r.current = index
	return true
}

// Unknown returns Lag.Unknown, and the time at which to ask again, or zero. anyLive says whether the position of
// some live session is unknown.
func (r *Remote) Unknown(anyLive bool, horizon uint64, now time.Time) (position uint64, until time.Time) {
	if r.expiredIndex < horizon || !now.Before(r.graceEnd) {
		r.graceEnd = time.Time{}
	}
	if anyLive || !r.graceEnd.IsZero() {
		return r.current, r.graceEnd
	}
	return Nobody, time.Time{}
}

// Budget counts what a node's replicas keep for lagging readers. It is safe for concurrent use.
type Budget struct {
	mu    sync.Mutex
	bytes map[uint64]uint64 // by the replica's number in the log store
	total uint64
}

// Reserve replaces a replica's share, unless the total would then exceed limit.
func (b *Budget) Reserve(replica, bytes, limit uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	total := b.total - b.bytes[replica] + bytes
	if total > limit {
		return false
	}
	b.total = total
	lazymap.Put(&b.bytes, replica, bytes)
	return true
}

// Release returns a replica's share.
func (b *Budget) Release(replica uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.total -= b.bytes[replica]
	delete(b.bytes, replica)
}
