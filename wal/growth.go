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
	// stepSize is where segments stop growing in a log that is busy but short. Space is taken and freed by the
	// segment, so such a log holds up to two segments more than its data.
	stepSize = 16 << 20
	// A log is short while its live data fits into shortSteps of these, and it has at most shortGroups groups.
	// The states of more groups would take too large a part of a segment to be carried out of it.
	shortSteps  = 16
	shortGroups = 2048
	// batchesPerSegment is how many batches a segment should hold, because the space behind the last one is wasted.
	batchesPerSegment = 4
)

// busySize returns the size of the segments of a busy, short log. Smaller files are not reused.
func (e *env) busySize() int64 {
	if e.opts.FirstSegmentSize <= 0 {
		return e.opts.SegmentSize
	}
	return min(max(stepSize, e.opts.FirstSegmentSize), e.opts.SegmentSize)
}

// isShort reports whether the log has little enough data and few enough groups for segments of busySize.
func (x *index) isShort() bool {
	const limit = shortSteps * stepSize
	x.mu.RLock()
	groups := len(x.groups)
	x.mu.RUnlock()
	return groups <= shortGroups && x.liveSize(limit) <= limit
}

// nextSizeLocked returns the size of the next segment, unless its first batch, of need bytes, takes more.
// The caller holds writer.mu.
func (w *writer) nextSizeLocked(need int64) int64 {
	limit := w.space.segmentLimit()
	if step := w.busySize(); step < limit && batchesPerSegment*need <= step && w.index.isShort() {
		limit = step
	}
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
