package wal

import (
	"math/bits"
	"time"
)

// A log with FirstSegmentSize takes disk space in proportion to its data and its write rate.
const (
	// growthTime is how long a new segment should last at the rate at which the previous one was written.
	growthTime = time.Minute
	// maxGrowth bounds what a burst that fills one segment adds to the size of the next.
	maxGrowth = 8
)

// nextSizeLocked returns the size of the next segment, unless a batch needs more. The caller holds writer.mu.
func (w *writer) nextSizeLocked() int64 {
	limit := w.space.segmentLimit()
	if w.opts.FirstSegmentSize <= 0 || len(w.spares.files) > 0 {
		return limit
	}
	// Twice the live data keeps the files few, and has room for all that Reclaim may carry there.
	want := 2 * w.index.liveSize(limit)
	if s := w.active; s != nil {
		age := max(time.Since(s.begun), growthTime/maxGrowth)
		want = max(want, int64(float64(s.end)*float64(growthTime)/float64(age)))
	}
	return min(w.roundSize(want), limit)
}

// roundSize returns the smallest FirstSegmentSize times a power of two that holds n bytes.
func (e *env) roundSize(n int64) int64 {
	first := e.opts.FirstSegmentSize
	return first << bits.Len64(uint64(max(n-1, 0)/first))
}

// liveSize returns the size of the live entries in the segments and of all groups' states. It may stop counting above limit.
func (x *index) liveSize(limit int64) (n int64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, s := range x.order {
		n += s.liveBytes
	}
	for _, g := range x.groups {
		if n > limit {
			break
		}
		n += int64(stateSize(g))
	}
	return n
}

// shrinkLocked ends a large segment with a small one if so little is live that Reclaim then frees all others.
// The caller holds writer.mu.
func (w *writer) shrinkLocked() {
	first := w.opts.FirstSegmentSize
	if first <= 0 || w.active == nil || w.active.size <= first || w.space.low.Load() || w.index.failed() != nil {
		return
	}
	little := w.littleBytes()
	live := w.index.liveSize(little)
	size := w.roundSize(2 * live)
	if live > little || w.active.size <= 2*size {
		return
	}
	if err := w.startSegmentLocked(size, 0); err != nil {
		w.logger.Warn("wal: smaller segment", "error", err)
	}
}
