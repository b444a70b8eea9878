package wal

import (
	"fmt"
	"slices"
)

// putCold makes the records durable in the cold store, unless there are any
// and full says that it must not be written to.
func (l *Log) putCold(jobs []moveJob, full error) error {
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
	if err := l.coldRoom(l.opts.ReserveBytes + 4*size); err != nil {
		return err
	}
	store, release, err := l.coldWriter()
	if err != nil {
		return err
	}
	defer release()
	if err := l.sweep(store); err != nil {
		return err
	}
	if err = store.Put(records); err == nil {
		err = store.Sync()
	}
	if err != nil {
		return l.cold.fail(err)
	}
	return nil
}

// coldRoom checks that so many bytes are free for a write to the cold store, and Badger's margin.
func (l *Log) coldRoom(need uint64) error {
	if l.opts.Cold == nil {
		need += coldMargin
	}
	free, err := l.fs.Free(l.dir)
	if err == nil && free < need && l.Yield() {
		free, err = l.fs.Free(l.dir)
	}
	if err != nil {
		return fmt.Errorf("wal: free space of %s: %w", l.dir, err)
	}
	if free < need {
		return fmt.Errorf("%w: the cold store needs %d bytes, %d are free", ErrDiskFull, need, free)
	}
	return nil
}

// giveUp has records deleted that went to the cold store in vain.
func (l *Log) giveUp(job *moveJob) {
	if job.chunk.last == 0 {
		return
	}
	l.mu.Lock()
	l.trash = append(l.trash, coldRange{job.group, job.chunk.first, job.chunk.last})
	l.mu.Unlock()
}

// emptyTrash deletes from the cold store a step's worth of what the manifest has given up; left says that it
// did, and that there is more. It answers ErrDiskFull, and keeps the trash, when space is low: deleting writes.
func (l *Log) emptyTrash() (left bool, err error) {
	l.mu.Lock()
	var step []coldRange
	step, l.trash = cutRanges(l.trash, trashStep)
	left = len(l.trash) > 0
	l.mu.Unlock()
	if len(step) == 0 {
		return false, nil
	}
	if err := l.deleteCold(step, !left); err != nil {
		l.mu.Lock()
		l.trash = append(step, l.trash...)
		l.mu.Unlock()
		return false, err
	}
	return left, nil
}

// emptyAllTrash is emptyTrash until nothing is left.
func (l *Log) emptyAllTrash() error {
	for {
		if left, err := l.emptyTrash(); !left {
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

// deleteCold deletes ranges. After the last ones of the trash it sees to their room.
func (l *Log) deleteCold(trash []coldRange, last bool) error {
	// Most of the reserve may go for this: it is what gives room back where the cold store has filled the disk.
	keep := l.opts.ReserveBytes / 3
	if err := l.coldRoom(keep); err != nil {
		return err
	}
	store, release, err := l.coldWriter()
	if err != nil {
		return err
	}
	defer release()
	if err := l.sweep(store); err != nil {
		return err
	}
	for _, t := range trash {
		if err := store.Delete(ColdKey{t.group, t.first}, ColdKey{t.group, t.last + 1}); err != nil {
			return l.cold.fail(err)
		}
	}
	if err := store.Sync(); err != nil {
		return l.cold.fail(err)
	}
	own, ok := store.(*badgerCold)
	if !ok || !last {
		return nil
	}
	if compacts, err := l.mayCompactCold(own, keep); err != nil || !compacts {
		return err
	}
	if err := own.compact(); err != nil {
		return l.cold.fail(err)
	}
	return nil
}

// maxColdCompacted is how much may be left in Badger for the log to have it compact. That may write all of it
// once more, in one go, and nothing stops it: no full disk, no want of descriptors, no Close.
const maxColdCompacted = 64 << 20

// mayCompactCold reports whether Badger is to give back the room of what was deleted: when that is more
// than what is left, which is little. Else the next deletion sees to it, or Badger when more is written.
func (l *Log) mayCompactCold(store *badgerCold, keep uint64) (bool, error) {
	const perEntry, tableBytes = 64, 2 << 20 // Badger's key and head; its smallest tables
	s := l.Stats()
	live := s.ColdBytes + perEntry*s.ColdEntries
	if live > maxColdCompacted || store.tableBytes() <= 2*live+coldMemtable {
		return false, nil
	}
	if l.coldRoom(keep+live) != nil || takeDescriptors(spareDescriptors+int(live/tableBytes)) != nil {
		return false, nil
	}
	return store.holdsAtMost(live) // and not what a manifest has given up meanwhile, too
}

// sweep deletes, once in a life, what no manifest names: an earlier life may
// have ended before it did.
func (l *Log) sweep(store ColdStore) error {
	if l.cold.swept {
		return nil
	}
	l.mu.RLock()
	var live []coldRange
	for _, g := range l.groups {
		if g.suspect != nil {
			live = append(live, coldRange{g.number, 0, 1<<64 - 2}) // its manifest may be lost
			continue
		}
		for _, k := range g.chunks {
			live = append(live, coldRange{g.number, k.first, k.last})
		}
	}
	l.mu.RUnlock()
	slices.SortFunc(live, func(a, b coldRange) int {
		return compareColdKeys(ColdKey{a.group, a.first}, ColdKey{b.group, b.first})
	})
	from := ColdKey{}
	for _, k := range live {
		if to := (ColdKey{k.group, k.first}); from != to {
			if err := store.Delete(from, to); err != nil {
				return l.cold.fail(err)
			}
		}
		from = ColdKey{k.group, k.last + 1}
	}
	if err := store.Delete(from, endOfColdKeys); err != nil {
		return l.cold.fail(err)
	}
	l.cold.swept = true
	return nil
}
