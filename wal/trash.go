package wal

import (
	"fmt"
	"slices"
)

// putCold makes the records durable in the cold store, unless there are any
// and full says that it must not be written to.
func (r *reclaimer) putCold(jobs []moveJob, full error) error {
	var records []ColdRecord
	size := uint64(0)
	for i := range jobs {
		records = append(records, jobs[i].records...)
		size += jobs[i].chunk.bytes
	}
	if len(records) == 0 {
		return nil
	}
	if full != nil {
		return full
	}
	if err := r.coldRoom(r.opts.ReserveBytes + 4*size); err != nil {
		return err
	}
	store, release, err := r.cold.forWriting()
	if err != nil {
		return err
	}
	defer release()
	if err = store.Put(records); err == nil {
		err = store.Sync()
	}
	if err != nil {
		return r.cold.fail(err)
	}
	return nil
}

// coldRoom checks that so many bytes are free for a write to the cold store, and Badger's margin.
func (r *reclaimer) coldRoom(need uint64) error {
	if r.opts.Cold == nil {
		need += coldMargin
	}
	free, err := r.fs.Free(r.dir)
	if err == nil && free < need && r.spares.yield() {
		free, err = r.fs.Free(r.dir)
	}
	if err != nil {
		return fmt.Errorf("wal: free space of %s: %w", r.dir, err)
	}
	if free < need {
		return fmt.Errorf("%w: the cold store needs %d bytes, %d are free", ErrDiskFull, need, free)
	}
	return nil
}

// giveUp has records deleted that went to the cold store in vain.
func (x *index) giveUp(job *moveJob) {
	if job.chunk.last == 0 {
		return
	}
	x.mu.Lock()
	x.trash = append(x.trash, coldRange{job.group, job.chunk.first, job.chunk.last})
	x.mu.Unlock()
}

// emptyTrash deletes from the cold store a step's worth of what the manifest has given up; left says that it
// did, and that there may be more. It answers ErrDiskFull, and keeps the trash, when space is low: deleting writes.
func (r *reclaimer) emptyTrash() (left bool, err error) {
	if r.unswept != nil {
		if err := r.deleteCold(r.sweep); err != nil || r.unswept != nil {
			return err == nil, err
		}
	}
	r.index.mu.Lock()
	var step []coldRange
	step, r.index.trash = cutRanges(r.index.trash, trashStep)
	left = len(r.index.trash) > 0
	r.index.mu.Unlock()
	if len(step) == 0 {
		return false, nil
	}
	err = r.deleteCold(func(store ColdStore) (bool, error) {
		for _, t := range step {
			if err := store.Delete(ColdKey{t.group, t.first}, ColdKey{t.group, t.last + 1}); err != nil {
				return false, err
			}
		}
		return !left, nil
	})
	if err != nil {
		r.index.mu.Lock()
		r.index.trash = append(step, r.index.trash...)
		r.index.mu.Unlock()
		return false, err
	}
	return left, nil
}

// emptyAllTrash is emptyTrash until nothing is left.
func (r *reclaimer) emptyAllTrash() error {
	for {
		if left, err := r.emptyTrash(); !left {
			return err
		}
	}
}

// cutRanges cuts ranges in two behind their first n entries. The rest is made of their memory.
func cutRanges(ranges []coldRange, n uint64) (first, rest []coldRange) {
	for rest = ranges; n > 0 && len(rest) > 0; {
		r := rest[0]
		if r.last-r.first >= n {
			r.last, rest[0].first = r.first+n-1, r.first+n
		} else {
			rest = rest[1:]
		}
		first, n = append(first, r), n-(r.last-r.first+1)
	}
	return first, rest
}

// deleteCold makes a step of deletions. After the last one it sees to their room.
func (r *reclaimer) deleteCold(step func(ColdStore) (last bool, err error)) error {
	// Most of the reserve may go for this: it is what gives room back where the cold store has filled the disk.
	keep := r.opts.ReserveBytes / 3
	if err := r.coldRoom(keep); err != nil {
		return err
	}
	store, release, err := r.cold.forWriting()
	if err != nil {
		return err
	}
	defer release()
	last, err := step(store)
	if err == nil {
		err = store.Sync()
	}
	if err != nil {
		return r.cold.fail(err)
	}
	own, ok := store.(*badgerCold)
	if !ok || !last {
		return nil
	}
	if compacts, err := r.mayCompactCold(own, keep); err != nil || !compacts {
		return err
	}
	if err := own.compact(); err != nil {
		return r.cold.fail(err)
	}
	return nil
}

// maxColdCompacted is how much may be left in Badger for the log to have it compact. That may write all of it
// once more, in one go, and nothing stops it: no full disk, no want of descriptors, no Close.
const maxColdCompacted = 64 << 20

// mayCompactCold reports whether Badger is to give back the room of what was deleted: when that is more
// than what is left, which is little. Else the next deletion sees to it, or Badger when more is written.
func (r *reclaimer) mayCompactCold(store ownStore, keep uint64) (bool, error) {
	const perEntry = 64 // Badger's key and head
	entries, bytes := r.index.coldSize()
	live := bytes + perEntry*entries
	if live > maxColdCompacted || store.tableBytes() <= 2*live+coldMemtable {
		return false, nil
	}
	if r.coldRoom(keep+live) != nil || spareForCold(int(live/smallestTable)) != nil {
		return false, nil
	}
	return store.holdsAtMost(live) // and not what a manifest has given up meanwhile, too
}

// planSweep has the cold store swept, if there is one: the trash is in memory, and an earlier life may
// have ended before it was out. Not after a loss, since a manifest may be among what is lost: then only
// that goes of which the segments tell.
func (r *reclaimer) planSweep(loss bool) {
	if loss {
		r.index.noteLoss()
		return
	}
	if r.index.trash = nil; r.opts.NoSweep {
		return
	}
	// What is wrong with a store is found out, and told, by who opens it.
	if there, err := HasCold(r.fs, r.dir); there || err != nil || r.opts.Cold != nil {
		r.unswept = &ColdKey{}
	}
}

// sweep deletes a step's worth of what no manifest names; done says that this was the last step.
func (r *reclaimer) sweep(store ColdStore) (done bool, err error) {
	from, room := *r.unswept, trashStep
	// upTo deletes from there up to a key, unless the step ends before.
	upTo := func(to ColdKey) (reached bool, err error) {
		own, ok := store.(*badgerCold)
		switch {
		case compareColdKeys(from, to) >= 0:
			return true, nil
		case !ok:
			return true, store.Delete(from, to)
		}
		last, n, err := own.deleteSome(from, to, room)
		if room -= n; room == 0 && err == nil {
			r.unswept = &last
		}
		return room > 0, err
	}
	for _, k := range r.index.namedCold() {
		if reached, err := upTo(ColdKey{k.group, k.first}); !reached || err != nil {
			return false, err
		}
		if behind := (ColdKey{k.group, k.last + 1}); compareColdKeys(from, behind) < 0 {
			from = behind
		}
	}
	if done, err = upTo(endOfColdKeys); done && err == nil {
		r.unswept = nil
	}
	return done, err
}

// namedCold lists what the cold store is to keep, in the order of the keys.
func (x *index) namedCold() (named []coldRange) {
	x.mu.RLock()
	for _, g := range x.groups {
		if g.suspect != nil {
			named = append(named, coldRange{g.number, 0, 1<<64 - 2}) // its manifest may be lost
			continue
		}
		for _, k := range g.chunks {
			named = append(named, coldRange{g.number, k.first, k.last})
		}
	}
	x.mu.RUnlock()
	slices.SortFunc(named, func(a, b coldRange) int {
		return compareColdKeys(ColdKey{a.group, a.first}, ColdKey{b.group, b.first})
	})
	return named
}
