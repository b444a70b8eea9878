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
	// verifyPauseFactor leaves three quarters of the disk's time to commits while the cold store is verified.
	verifyPauseFactor = 3
	// maxColdPause bounds the pause: segments that nobody needs any more wait for its end, too.
	maxColdPause = 2 * time.Second
	// youngFor is how long the entries of a segment do not move at all, within that bound. What a log
	// of gigabytes holds for so short a time waits for a large snapshot: with one of 1 GB, two
	// rounds of making and sending it, of 50 s each.
	youngFor = 3 * time.Minute
)

// pacedReclaim is a patient reclaim, and says how long to wait before the next step.
func (r *reclaimer) pacedReclaim() (more bool, pause time.Duration, err error) {
	began, moved, submitted := time.Now(), r.count.coldMoved.Load(), r.queue.submitted()
	more, err = r.reclaim(true)
	var factor time.Duration
	switch {
	case r.count.coldMoved.Load() > moved:
		factor = coldPauseFactor
	case r.cold.verifying.Load() && !r.cold.hasFailed():
		factor = verifyPauseFactor
	}
	if factor > 0 && r.queue.submitted() > submitted && r.mayFallBehind() {
		pause = min(factor*time.Since(began), maxColdPause)
	}
	return more, pause, err
}

// mayFallBehind reports whether the segments may grow further. The index of their entries must stay small.
func (r *reclaimer) mayFallBehind() bool {
	r.index.mu.RLock()
	defer r.index.mu.RUnlock()
	var size int64
	var entries int
	for _, s := range r.index.order {
		size += s.size
		entries += s.live
	}
	return !r.space.low.Load() && entries <= roomyEntries && size < r.space.peakBytes()
}
