package wal

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"

	"github.com/copycat-replication/copycat/internal/vfs"
)

const (
	// purgeStep is how many groups one step purges from Badger, which compares each key that it rewrites with all of them.
	purgeStep = 256
	// strayPauses is how many times a step waits gatePause for a compaction of Badger to finish with its files.
	strayPauses = 100
)

// knownGroups tells a removed group from one that a recovery may have lost, whose cold records must stay: see planSweep.
// The zero value is that of a recovery without a loss.
type knownGroups struct {
	from      uint64          // the first number that this process may give out
	recovered map[uint64]bool // the lower ones that it has found
}

func (k knownGroups) has(number uint64) bool { return number >= k.from || k.recovered[number] }

// noteLoss records which groups a recovery with a loss has found.
func (x *index) noteLoss() {
	x.known = knownGroups{from: x.next, recovered: map[uint64]bool{}}
	for number := range x.groups {
		x.known.recovered[number] = true
	}
}

// deadThrough returns the index through which the erasure of one group removes another's or its own cold records.
// That may be in the middle of a chunk. 0: it removes none.
func (x *index) deadThrough(erased, number uint64) uint64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	switch g := x.groups[number]; {
	case g == nil && x.known.has(number):
		return math.MaxUint64
	case g == nil || number != erased:
		return 0
	case len(g.chunks) == 0:
		return math.MaxUint64
	default:
		return g.mark.Index
	}
}

// purgeCold does one step towards removing the dead records of a group, and those of removed groups, from the files of
// the cold store. It reports whether none is left. The caller holds reclaimer.mu, so nothing goes cold meanwhile.
func (r *reclaimer) purgeCold(group uint64) (clean bool, _ error) {
	if r.opts.Cold != nil {
		return r.deleteFromOtherStore(group)
	}
	there, err := HasCold(r.fs, r.dir)
	if err != nil || !there && r.cold.badger.Load() == nil {
		return true, err
	}
	// A store that takes no writes can still show that it has no such records.
	store, release, unwritable := r.cold.forWriting()
	if errors.Is(unwritable, errUnverified) {
		return false, nil
	}
	if unwritable != nil {
		if store, release, err = r.cold.forReading(); err != nil {
			return false, err
		}
	}
	own := store.(*badgerCold)
	dead, err := own.findVersions(func(number uint64) uint64 { return r.index.deadThrough(group, number) }, purgeStep)
	if err == nil && len(dead) > 0 {
		if err = unwritable; err == nil {
			err = r.dropFromBadger(own, dead)
		}
	}
	release()
	if err != nil || len(dead) > 0 {
		return false, err
	}
	return true, r.awaitColdRemovals(own)
}

// deleteFromOtherStore is purgeCold for Options.Cold, whose Delete must leave nothing behind.
func (r *reclaimer) deleteFromOtherStore(group uint64) (clean bool, _ error) {
	if left, err := r.emptyTrash(); left || err != nil {
		return false, err
	}
	r.index.mu.RLock()
	g, through := r.index.groups[group], uint64(0)
	if g != nil && len(g.chunks) > 0 {
		through = g.mark.Index
	}
	r.index.mu.RUnlock()
	if through == 0 {
		return true, nil
	}
	return true, r.deleteCold(func(store ColdStore) (bool, error) {
		return true, store.Delete(ColdKey{Group: group}, ColdKey{group, through + 1})
	})
}

// dropFromBadger drops ranges if there are space and descriptors for all of it, because nothing can stop Badger halfway.
func (r *reclaimer) dropFromBadger(own *badgerCold, dead []coldRange) error {
	need := own.dropCost(len(dead))
	if err := errors.Join(r.coldRoom(need), spareForCold(int(need/smallestTable))); err != nil {
		return err
	}
	if err := own.drop(dead); err != nil {
		return r.cold.fail(err)
	}
	return nil
}

// awaitColdRemovals returns once the files that Badger no longer uses are durably gone. Each goes with its last user,
// which is a reader or a compaction.
func (r *reclaimer) awaitColdRemovals(own *badgerCold) error {
	r.cold.awaitReaders()
	strays, err := own.strayTables()
	for pauses := 0; err == nil && len(strays) > 0; pauses++ {
		if pauses == strayPauses || !r.run.sleep(gatePause) {
			return fmt.Errorf("wal: the cold store has not removed %s", path.Join(own.dir, strays[0]))
		}
		var still []string
		still, err = own.strayTables()
		strays = slices.DeleteFunc(strays, func(name string) bool { return !slices.Contains(still, name) })
	}
	if err != nil {
		return err
	}
	return syncNames(vfs.OS{}, own.dir)
}

// awaitReaders returns when the reads that are in flight have ended.
func (c *coldTier) awaitReaders() {
	c.use.Lock()
	defer c.use.Unlock()
}
