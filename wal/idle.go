package wal

import "time"

// A busy log keeps dead records and spare files, because new writes soon reuse them. A log with
// little to write gives that space back.
const (
	// lookEvery is how often the reclaimer looks at the free space and the write rate.
	lookEvery = 2 * time.Second
	// calmShare is the part of a segment that a calm log writes between two looks.
	calmShare = 8
	// idleLooks is how many calm looks in a row make a log idle.
	idleLooks = 5
	// sparesPerLook bounds the spares that an idle log removes at once. See trimPause.
	sparesPerLook = 8
	// idleBufferBytes is the largest write buffer that an idle log keeps.
	idleBufferBytes = 1 << 20
)

// activity is the reclaimer's view of the write rate. It belongs to reclaimLoop.
type activity struct {
	written  uint64 // by the last look
	calm     int    // looks in a row
	silent   int    // looks in a row without a write
	busy     bool   // at the last look
	examined bool   // the segments were examined since the last write, while calm
}

// look measures the write rate, and reports whether the segments should be examined.
func (r *reclaimer) look() bool {
	r.space.check() // others may have filled the disk
	r.keepBallast()
	a, written := &r.activity, r.count.bytes.Load()
	changed := written != a.written
	a.busy, a.written = written-a.written > uint64(r.opts.SegmentSize/calmShare), written
	if a.calm++; a.busy {
		a.calm = 0
	}
	if a.silent++; changed {
		a.silent = 0
	}
	if a.calm >= idleLooks {
		r.releaseIdle()
	}
	due := changed || !a.examined
	a.examined = !a.busy
	return due
}

// releaseIdle frees what only speeds up a busy log.
func (r *reclaimer) releaseIdle() {
	if !r.writer.mu.TryLock() {
		return // a write is in flight, and may hang
	}
	if cap(r.writer.buf) > idleBufferBytes {
		r.writer.buf = nil
	}
	if r.activity.silent >= idleLooks {
		r.writer.shrinkLocked()
	}
	spares := min(len(r.spares.files), sparesPerLook)
	r.writer.mu.Unlock()
	for ; spares > 0 && r.spares.trim(0) && r.run.sleep(trimPause/sparesPerLook); spares-- {
	}
}

// worthCleaningLocked reports whether some run of the oldest segments holds more dead bytes than live ones,
// which would have to be written again. With low space an eighth is enough. states is the size of all
// groups' state frames, which may be written again for each segment.
func (r *reclaimer) worthCleaningLocked(states int64, low bool) bool {
	var dead, live, overhead int64
	least := r.space.segmentLimit() / 4
	if r.opts.FirstSegmentSize > 0 {
		least = min(least, r.index.order[len(r.index.order)-1].size/4)
	}
	for _, s := range r.index.order[:len(r.index.order)-1] {
		dead, live, overhead = dead+s.end-s.liveBytes, live+s.liveBytes, overhead+states
		cost := live
		if low {
			cost /= 8
		}
		if dead >= least+cost+overhead {
			return true
		}
	}
	return false
}

// TailStart returns the lowest index after which a group's entries up to last take at most maxBytes.
// Compacting up to it bounds the log in bytes. It counts cold entries by the chunk.
func (l *Log) TailStart(number, last, maxBytes uint64) (uint64, error) {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	g, err := l.index.groupLocked(number)
	if err != nil {
		return 0, err
	}
	var size uint64
	start := max(min(last, g.last()), g.mark.Index)
	for ; start >= g.first; start-- {
		if size += uint64(g.places[start-g.first].size); size > maxBytes {
			return start, nil
		}
	}
	for i := len(g.chunks) - 1; i >= 0 && start > g.mark.Index; i-- {
		if k := &g.chunks[i]; k.first <= start {
			if size += k.bytes; size > maxBytes {
				break
			}
			start = max(k.first-1, g.mark.Index)
		}
	}
	return start, nil
}
