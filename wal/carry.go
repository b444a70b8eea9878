package wal

import (
	"errors"
	"slices"
)

// carry writes the state frames of the jobs' groups, with the new manifest
// and the entries of the victim that stay in the hot tier.
func (w *writer) carry(jobs []moveJob) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if failure := w.index.failed(); failure != nil { // of a commit, since the move began
		return failure
	}
	size := 0
	var frames []stateFrame
	for i := range jobs {
		if f, ok := w.index.stateOf(&jobs[i]); ok {
			frames = append(frames, f)
			size += f.size
		}
	}
	if len(frames) == 0 {
		return nil
	}
	if err := w.beginCarryLocked(size); err != nil {
		for i := range jobs {
			w.index.giveUp(&jobs[i])
		}
		return err
	}
	moved := uint64(0)
	for i := range frames {
		f := &frames[i]
		start := w.openFrame()
		w.buf = appendState(w.buf, &f.change, f.runs, w.position())
		w.closeFrame(start, &f.change)
		w.changes = append(w.changes, f.change)
		moved += f.moved
	}
	if err := w.writeLocked(0); err != nil {
		return err
	}
	w.count.coldMoved.Add(moved)
	w.run.wake() // to seal
	return nil
}

// beginCarryLocked is beginLocked for a step of a carry. While segments are small for lack of space, a new one holds
// all that is left of the oldest one. Otherwise the unused end of each could take more than the carry frees.
func (w *writer) beginCarryLocked(size int) error {
	if need, fits := w.needLocked(size); !fits && w.space.segmentLimit() < w.opts.SegmentSize {
		w.index.mu.RLock()
		rest := min(w.index.order[0].liveBytes+2*w.littleBytes(), int64(w.space.free.Load()))
		w.index.mu.RUnlock()
		if err := w.startSegmentLocked(max(rest, w.nextSizeLocked(need)), need); err != nil && !errors.Is(err, ErrDiskFull) {
			return err
		}
	}
	return w.beginLocked(size)
}

// stateFrame is a state frame to be written.
type stateFrame struct {
	change change
	runs   []rawRun
	size   int
	moved  uint64
}

// stateOf makes a group's state frame as of now; nobody else writes frames
// meanwhile. ok is false if the group is not there any more.
func (x *index) stateOf(job *moveJob) (f stateFrame, ok bool) {
	x.mu.RLock()
	g := x.groups[job.group]
	if g == nil {
		x.mu.RUnlock()
		x.giveUp(job)
		return f, false
	}
	c := change{
		typ: frameState, group: g.number, counter: g.counter + 1, owner: g,
		mark: g.mark, hs: g.hs, last: g.last(), meta: g.meta,
	}
	if g.hs.set {
		c.flags |= flagHardState
	}
	if g.meta != nil {
		c.flags |= flagMeta
	}
	if g.suspect != nil {
		c.flags |= flagSuspect
		c.reason = g.suspect.Why
	}
	c.chunks = slices.Clone(g.chunks)
	stale := false
	if k := job.chunk; k.last != 0 {
		if g.first == k.first && k.last <= min(g.last(), g.committed()) {
			c.chunks = addChunk(c.chunks, k, job.records)
			f.moved = k.last - k.first + 1
		} else {
			stale = true // compacted meanwhile
		}
	}
	f.change, f.size = c, stateSize(g)+chunkSize(&job.chunk)
	f.runs = hotRuns(g, job.hot, &f.size)
	x.mu.RUnlock()
	if stale {
		x.giveUp(job)
	}
	return f, true
}

// addChunk adds a chunk to a manifest: to the last one, if that is small.
func addChunk(chunks []chunk, k chunk, records []ColdRecord) []chunk {
	n := len(chunks)
	if n == 0 || chunks[n-1].last+1 != k.first || chunks[n-1].bytes+k.bytes > chunkBytes {
		return append(chunks, k)
	}
	last := chunks[n-1]
	last.last, last.bytes = k.last, last.bytes+k.bytes
	for i := range records {
		last.sum = chainRecord(last.sum, recordSum(records[i].Bytes))
	}
	last.terms = slices.Clone(last.terms)
	for _, t := range k.terms {
		if last.terms[len(last.terms)-1].term != t.term {
			last.terms = append(last.terms, t)
		}
	}
	chunks[n-1] = last
	return chunks
}

// hotRuns makes runs of the records that still stand where they were read, and adds
// to size what they take. The caller holds index.mu.
func hotRuns(g *group, records []movingRecord, size *int) (runs []rawRun) {
	for i := range records {
		r := &records[i]
		if r.index < g.first || r.index > g.last() || g.places[r.index-g.first] != r.place {
			continue // compacted, or overwritten
		}
		n := len(runs)
		if n == 0 || runs[n-1].first+uint64(len(runs[n-1].records)) != r.index {
			runs = append(runs, rawRun{first: r.index})
			*size += 20
			n++
		}
		to := &runs[n-1]
		to.records, to.terms = append(to.records, r.bytes), append(to.terms, r.place.term)
		*size += len(r.bytes)
	}
	return runs
}
