package wal

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/iolock"
)

const (
	// A step of Reclaim moves about this much, so that it ends soon and holds
	// up a commit for one batch at most.
	coldStep  = 4 << 20
	carryStep = 1 << 20
	// trashStep is how many cold entries a step deletes: Badger syncs eight times for them.
	trashStep = 32 << 10
	// chunkBytes is how large a chunk may get by growing; what is compacted
	// is deleted from the cold store chunk by chunk.
	chunkBytes = 64 << 20
	// coldMargin is free space that Badger needs beyond the reserve for its
	// memory-mapped files: a full disk under one kills the process.
	coldMargin = 4 * coldMemtable
	// roomyEntries is how many entries the segments may hold beyond HotBytes: the index
	// takes 24 bytes of memory for each, and 100 MB for these.
	roomyEntries = 4 << 20
)

// reclaimer frees the oldest segment, and deletes from the cold store what no manifest names.
type reclaimer struct {
	*env
	queue    *queue
	space    *space
	index    *index
	cold     *coldTier
	spares   *sparePool
	erasures *erasures
	writer   *writer

	mu iolock.Mutex // held during a step
	// unswept is the key from which on the store may hold what no manifest names, and an earlier life
	// has left; nil: none, or it must stay.
	unswept *ColdKey

	activity activity
}

// Reclaim does one bounded step towards freeing the oldest segment, if one is
// due: it removes the segment if nothing in it is needed (its file may be kept for a new
// segment: see wantsSpare), or else moves some
// of what is: committed entries to the cold store, the rest to the newest
// segment. More says that another step is worth while. It may run beside
// Flush; calls for it wait for each other. Errors: ErrFailed, ErrClosed,
// ErrDiskFull (no room for the cold store), a *DamageError (the disk does not
// give what should move: its segment stays for now), or those of the cold store.
//
// The steps of a pending [Erasure] come first. Their errors go to its Poll.
//
// An entry that is rotten, or that the disk goes on refusing when the segments hold too much, keeps no segment
// from being freed, since those behind it could not be freed either: a lost
// record takes its place (see moved), and whoever reads it hears of the damage.
//
// Order: cold store synced, then the manifest frame synced, then a batch
// behind it, then the segment removed, oldest first, then the directory synced.
func (l *Log) Reclaim() (more bool, err error) { return l.reclaimer.reclaim(false) }

// reclaim is Reclaim; a patient one leaves young segments alone while there is room: see youngFor.
func (r *reclaimer) reclaim(patient bool) (more bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.yieldSpares()
	r.index.mu.RLock()
	err = r.index.usableLocked()
	var victim *segment
	if n := len(r.index.order); err == nil && n > 1 {
		victim = r.index.order[0]
	}
	dead, low := victim != nil && victim.isDead(), r.space.low.Load()
	r.index.mu.RUnlock()
	if err != nil {
		return false, err
	}
	if r.erase() {
		return true, nil
	}
	if dead {
		if low {
			defer r.space.check() // what is due next depends on it
		}
		return true, r.removeSegment(victim)
	}
	// Nothing new goes cold before the trash is out: a range in it that was
	// put in vain may be put again.
	left, full := r.emptyTrash()
	defer func() { // a step of the verification is progress, and holds up only what must go cold
		if errors.Is(cmp.Or(err, full), errUnverified) {
			more, err = true, nil
		}
	}()
	switch { // a cold store that has failed keeps nothing here that need not go there
	case left:
		return true, nil
	case victim == nil && errors.Is(full, ErrDiskFull):
		return false, nil
	case victim == nil:
		return false, full
	}
	due, hot, pressing := r.due(victim, patient && !r.activity.busy)
	if !due || !hot && patient && time.Since(victim.begun) < youngFor && r.mayFallBehind() {
		return false, nil
	}
	err = r.empty(victim, hot, full)
	var d *DamageError
	// A busy log tries many times a second. A full one cannot wait.
	if pressing && errors.As(err, &d) && (!patient || low || time.Since(victim.refusedAt) >= diskPatience/(maxRefusals-1)) {
		victim.refusals, victim.refusedAt = victim.refusals+1, time.Now()
	}
	return err == nil, err
}

// empty moves some of what is needed of the victim; with hot, all of it into the newest
// segment. full, if not nil, says why nothing can go to the cold store.
func (r *reclaimer) empty(victim *segment, hot bool, full error) error {
	jobs, err := r.planMove(victim, hot)
	if err != nil && len(jobs) == 0 {
		return err
	}
	if err := r.putCold(jobs, full); err != nil {
		return err
	}
	return cmp.Or(r.writer.carry(jobs), err)
}

// mostlyFree reports whether so little in the segment is needed that writing it once
// more, at the end of the log, costs next to nothing beside the room that it frees: a
// sixteenth, and one batch. The few entries of quiet groups would else pin segments
// of busy ones until the segments hold HotBytes, with new files all the while, where
// used ones take twice as much a second (see spare); and would open a cold store that
// nothing else needs. The segment may be a short one, which a restart or a large batch
// has ended early: it pins those behind it all the same, so a whole one is the measure.
// This is the cleaning policy of log-structured file systems (Rosenblum and Ousterhout,
// 1992, section 3.4), with a bound for the cost.
func (e *env) mostlyFree(s *segment) bool { return s.liveBytes <= e.littleBytes() }

func (e *env) littleBytes() int64 { return min(carryStep, e.opts.SegmentSize/16) }

// due decides whether the oldest segment is worth emptying: if hardly anything
// in it is needed, or if the segments hold too much. What cannot leave the segments does not
// count: moving it frees nothing. With hot, what is needed of it stays in the hot tier: also if
// the log is calm or space is low, and enough is dead (worthCleaningLocked). Pressing
// says that it must go: until then, what the disk refuses to read can wait where it is.
func (r *reclaimer) due(victim *segment, calm bool) (due, hot, pressing bool) {
	r.index.mu.RLock()
	defer r.index.mu.RUnlock()
	low := r.space.low.Load()
	var used, uncommitted, allStates, states int64
	var entries int
	for _, s := range r.index.order[:len(r.index.order)-1] {
		used += s.end
	}
	for _, g := range r.index.groups {
		n := int64(stateSize(g))
		allStates += n
		entries += len(g.places)
		if g.base == victim.number {
			states += n
		}
		for i := len(g.places) - 1; i >= 0 && g.first+uint64(i) > g.committed(); i-- {
			uncommitted += int64(g.places[i].size)
		}
	}
	mayClean := calm || low || r.cold.failed.Load() != nil // without a cold store, an idle group would pin all segments
	clean := mayClean && r.worthCleaningLocked(allStates, low) && r.hasRoomLocked(victim.liveBytes+allStates)
	hot = clean || r.mostlyFree(victim)
	bound := r.space.hotBytes()
	if entries > roomyEntries {
		bound = r.opts.HotBytes
	}
	bound += 2 * (allStates + uncommitted)
	over := used > bound || int64(len(r.index.order)) > 16+2*bound/r.busySize()
	return over || clean || hot && (low || states*4 <= r.opts.SegmentSize), hot, over || low
}

// hasRoomLocked reports whether so many bytes can be carried, and a seal written behind them. To carry a part
// would free nothing, and take the room of votes and compactions.
func (r *reclaimer) hasRoomLocked(n int64) bool {
	newest := r.index.order[len(r.index.order)-1]
	return r.space.free.Load() >= uint64(min(r.opts.SegmentSize, n+r.space.segmentLimit())) || n+min(r.opts.SegmentSize, carryStep)/16 <= newest.size-newest.end
}

// stateSize is an upper bound of a group's state frame without entries.
func stateSize(g *group) int {
	n := frameHeaderSize + 128 + len(g.meta)
	if g.suspect != nil {
		n += len(g.suspect.Why) + 10
	}
	for i := range g.chunks {
		n += chunkSize(&g.chunks[i])
	}
	return n
}

func (k *chunk) add(index, term uint64, record []byte) {
	if n := len(k.terms); n == 0 || k.terms[n-1].term != term {
		k.terms = append(k.terms, termRun{first: index, term: term})
	}
	k.sum = chainRecord(k.sum, recordSum(record))
	k.bytes += uint64(len(record))
}

func chainRecord(sum, record uint32) uint32 {
	var b [4]byte
	le.PutUint32(b[:], record)
	return crc32.Update(sum, castagnoli, b[:])
}

// removeSegment removes the oldest segment, which nobody needs. One with
// damage in it, or marked keep, is kept under another name.
func (r *reclaimer) removeSegment(s *segment) error {
	// What was carried out of the segment must not stand in the last batch,
	// where damage would pass for a tear. Batches that come meanwhile do no harm.
	if err := r.writer.seal(); err != nil {
		return err
	}
	name := path.Join(r.dir, s.name)
	kept := s.damaged || s.keep
	spare := !kept && !r.erasures.isFencedOff(s) && r.wantsSpare(s)
	s.freeing.Store(true)
	var err error
	switch {
	case kept:
		err = r.fs.Rename(name, name+".damaged")
	case spare:
		err = r.fs.Rename(name, spareName(name))
	default:
		err = r.fs.Remove(name)
	}
	// One that is gone already must not keep those behind it. An earlier call may have renamed it.
	if spare = spare && err == nil; errors.Is(err, fs.ErrNotExist) {
		err = r.fs.Remove(spareName(name))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("wal: remove %s: %w", s.name, err)
	}
	switch err := syncNames(r.fs, r.dir); {
	case noDescriptor(err): // it was not opened: the next call goes on from here
		return fmt.Errorf("wal: remove %s: %w", s.name, err)
	case err != nil:
		return r.index.fail("sync directory", err)
	}
	r.index.mu.Lock()
	r.index.order = slices.Delete(r.index.order, 0, 1)
	delete(r.index.segments, s.number)
	r.index.mu.Unlock()
	r.count.freed.Add(1)
	if spare {
		// Not before the directory is synced: a segment that came back after a crash
		// must not have been written over.
		r.spares.add(s, spareName(name))
	}
	return s.release()
}
