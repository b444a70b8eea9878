package wal

import "time"

// To move an entry to the cold store costs many times what its commit did: it is read, written to
// Badger's log and to a table, and compacted. At full speed that leaves commits a tenth of their
// throughput, and much of it is in vain: the log behind a large snapshot is about to be let go of.
// So while commits go on the reclaimer pauses between such steps, and the segments take up the
// difference, within a bound.
const (
	// coldPauseFactor is how much longer the pause is than the step before it. Badger does most of
	// its work later, on goroutines of its own.
	coldPauseFactor = 30
	// maxColdPause bounds the pause: segments that nobody needs any more wait for its end, too.
	maxColdPause = 2 * time.Second
)

// pacedReclaim is Reclaim, and says how long to wait before the next step.
func (l *Log) pacedReclaim() (more bool, pause time.Duration, err error) {
	began, moved, submitted := time.Now(), l.count.coldMoved.Load(), l.queue.submitted()
	more, err = l.Reclaim()
	if l.count.coldMoved.Load() > moved && l.queue.submitted() > submitted && l.mayFallBehind() {
		pause = min(coldPauseFactor*time.Since(began), maxColdPause)
	}
	return more, pause, err
}

// mayFallBehind reports whether the segments may grow further: to twice what they hold on a roomy
// disk, as long as four times their size is free, and the index of their entries is small.
func (l *Log) mayFallBehind() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var size int64
	var entries int
	for _, s := range l.order {
		size += s.size
		entries += s.live
	}
	return l.opts.RoomyBytes > 0 && !l.low && entries <= roomyEntries &&
		size < 2*(l.opts.HotBytes+l.opts.RoomyBytes) && uint64(size) < l.free/4
}
