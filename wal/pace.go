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
	// youngFor is how long the entries of a segment do not move at all, within that bound. What a log
	// of gigabytes holds for so short a time waits for a large snapshot: with one of 1 GB, two
	// rounds of making and sending it, of 50 s each.
	youngFor = 3 * time.Minute
)

// pacedReclaim is a patient reclaim, and says how long to wait before the next step.
func (l *Log) pacedReclaim() (more bool, pause time.Duration, err error) {
	began, moved, submitted := time.Now(), l.count.coldMoved.Load(), l.queue.submitted()
	more, err = l.reclaim(true)
	if l.count.coldMoved.Load() > moved && l.queue.submitted() > submitted && l.mayFallBehind() {
		pause = min(coldPauseFactor*time.Since(began), maxColdPause)
	}
	return more, pause, err
}

// mayFallBehind reports whether the segments may grow further. The index of their entries must stay small.
func (l *Log) mayFallBehind() bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var size int64
	var entries int
	for _, s := range l.order {
		size += s.size
		entries += s.live
	}
	return !l.low && entries <= roomyEntries && size < l.peakBytesLocked()
}

// peakBytesLocked is what the log's files may take for a while: twice what the segments hold on a
// roomy disk, as long as four times as much is free.
func (l *Log) peakBytesLocked() int64 {
	if l.opts.RoomyBytes <= 0 {
		return 0
	}
	return min(2*(l.opts.HotBytes+l.opts.RoomyBytes), int64(l.free/4))
}
