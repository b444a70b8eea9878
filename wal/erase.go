package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
)

// Compacted entries and removed groups stay in the files until Reclaim needs the space. An erasure does not wait for
// that. Any segment may hold such records, even behind its end if its file was a spare, and segments go oldest first.
// So an erasure removes the spares, starts a segment in a new file, and frees all segments before that one with the
// ordinary steps of Reclaim, which a crash may interrupt anywhere. It ends with the cold store (erasecold.go).

// Erasure is a request to remove dead entries from all files of the log, except from those that were kept for their
// damage. Reclaim works on it in steps. It does not outlast the process.
type Erasure struct {
	list  *erasures
	group uint64 // 0: only the removed groups

	// Guarded by erasures.mu.
	stage erasureStage
	fence uint64 // from freeingSegments on: the first segment that may stay
	err   error  // of the last step; the erasure rests until Poll has reported it
}

// erasureStage is what an Erasure needs next.
type erasureStage uint8

// The stages, in the order in which an Erasure passes them.
const (
	awaitingFence erasureStage = iota
	freeingSegments
	purgingCold
	erased
)

// erasures holds the requests. Its lock comes after index.mu.
type erasures struct {
	*env
	index *index

	mu      sync.Mutex
	pending []*Erasure // neither finished nor failed
	fence   uint64     // the highest so far; no earlier segment becomes a spare
	steps   uint64     // that have succeeded
	// newest is the last request, and covers as many removals of groups. Nil: there was none.
	newest   *Erasure
	removals uint64
}

// groupErasure is a group's last Erasure, and the group's mark when that was requested.
type groupErasure struct {
	*Erasure
	through uint64
}

// Erase requests the erasure of a group's entries through an index, which must be compacted, and of all removed groups.
// If an earlier request covers that index, Erase returns that request.
//
// An erasure copies the live entries of all segments once. Requests that arrive during one share the next.
func (l *Log) Erase(number, through uint64) (*Erasure, error) {
	l.index.mu.Lock()
	defer l.index.mu.Unlock()
	g, err := l.index.groupLocked(number)
	if err != nil {
		return nil, err
	}
	if through > g.mark.Index {
		return nil, groupError(ErrInvalid, number, "erasure through index %d, compacted through %d", through, g.mark.Index)
	}
	if g.erasure.Erasure == nil || g.erasure.through < through {
		g.erasure = groupErasure{l.erasures.request(number, l.index.removals), g.mark.Index}
	}
	return g.erasure.Erasure, nil
}

// EraseRemoved is Erase for the removed groups alone, also those that an earlier process has removed.
// If no group was removed since the last request, it returns that request.
func (l *Log) EraseRemoved() *Erasure {
	l.index.mu.Lock()
	defer l.index.mu.Unlock()
	if e := l.erasures.covering(l.index.removals); e != nil {
		return e
	}
	return l.erasures.request(0, l.index.removals)
}

// Poll reports whether the erasure is finished, and durably so. steps grows whenever any erasure of the log advances.
//
// An error is that of the last step, such as ErrDiskFull. The call that returns it has the step tried again.
func (e *Erasure) Poll() (done bool, steps uint64, err error) {
	es := e.list
	es.index.mu.RLock()
	unusable := es.index.usableLocked()
	es.index.mu.RUnlock()
	es.mu.Lock()
	defer es.mu.Unlock()
	switch {
	case e.stage == erased:
		return true, es.steps, nil
	case unusable != nil:
		return false, es.steps, unusable
	case e.err != nil:
		err, e.err = e.err, nil
		es.enqueueLocked(e)
	}
	return false, es.steps, err
}

// Pending reports whether Reclaim is working on the erasure. Unlike Poll, it resumes none that has failed.
func (e *Erasure) Pending() bool {
	e.list.mu.Lock()
	defer e.list.mu.Unlock()
	return e.stage != erased && e.err == nil
}

// beginClean records that the log is new, so that no file holds a removed group.
func (es *erasures) beginClean() { es.newest = &Erasure{list: es, stage: erased} }

func (es *erasures) request(group, removals uint64) *Erasure {
	es.mu.Lock()
	defer es.mu.Unlock()
	es.newest, es.removals = &Erasure{list: es, group: group}, removals
	es.enqueueLocked(es.newest)
	return es.newest
}

// covering returns a request that was made after so many removals of groups, or nil.
func (es *erasures) covering(removals uint64) *Erasure {
	es.mu.Lock()
	defer es.mu.Unlock()
	if es.removals != removals {
		return nil
	}
	return es.newest
}

func (es *erasures) enqueueLocked(e *Erasure) {
	es.pending = append(es.pending, e)
	es.run.wakeReclaim()
}

// isFencedOff reports whether an erasure needs a segment's file to be removed.
func (es *erasures) isFencedOff(s *segment) bool {
	es.mu.Lock()
	defer es.mu.Unlock()
	return s.number < es.fence
}

// next returns the requests that the next step serves. The most advanced ones go first, so that new ones cannot starve
// them. Each has its own step in the cold store, where one group's failure need not be another's.
func (es *erasures) next() (served []*Erasure, stage erasureStage, fence uint64) {
	es.mu.Lock()
	defer es.mu.Unlock()
	for _, e := range es.pending {
		stage = max(stage, e.stage)
	}
	for _, e := range es.pending {
		if e.stage != stage {
			continue
		}
		served, fence = append(served, e), max(fence, e.fence)
		if stage == purgingCold {
			break
		}
	}
	return served, stage, fence
}

// noteStep records the outcome of a step for the requests that it has served.
func (es *erasures) noteStep(served []*Erasure, stageEnded bool, fence uint64, err error) {
	es.mu.Lock()
	defer es.mu.Unlock()
	if err == nil {
		es.steps++
	}
	es.fence = max(es.fence, fence)
	for _, e := range served {
		if e.err = err; stageEnded && err == nil {
			e.stage, e.fence = e.stage+1, fence
		}
	}
	es.pending = slices.DeleteFunc(es.pending, func(e *Erasure) bool { return e.err != nil || e.stage == erased })
}

// erase does one step for the pending erasures, and reports whether there were any. The caller holds reclaimer.mu.
func (r *reclaimer) erase() (stepped bool) {
	served, stage, fence := r.erasures.next()
	if len(served) == 0 {
		return false
	}
	var ended bool
	var err error
	switch stage {
	case awaitingFence:
		if ended = !r.spares.trim(0); ended { // only this goroutine adds spares
			fence, err = r.writer.startFence()
		}
	case freeingSegments:
		ended, err = r.freeBefore(fence)
	default:
		ended, err = r.purgeCold(served[0].group)
	}
	r.erasures.noteStep(served, ended, fence, err)
	return true
}

// startFence starts a segment, and returns its number. There must be no spare.
func (w *writer) startFence() (uint64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if failure := w.index.failed(); failure != nil {
		return 0, failure
	}
	w.space.check()
	err := w.rollLocked(0)
	if errors.Is(err, ErrDiskFull) && w.space.ballast.release() {
		w.space.check()
		err = w.rollLocked(0)
	}
	if err != nil {
		return 0, err
	}
	return w.active.number, nil
}

// freeBefore does one step towards freeing the segments before a fence, and reports whether their files are gone.
func (r *reclaimer) freeBefore(fence uint64) (gone bool, _ error) {
	r.index.mu.RLock()
	victim := r.index.order[0]
	dead := victim.isDead()
	r.index.mu.RUnlock()
	switch {
	case victim.number >= fence:
		return true, r.removeStraySpares(fence)
	case dead:
		return false, r.removeSegment(victim)
	case r.isOverfull(victim) && r.moveToCold(victim):
		return false, nil
	case !r.makeRoomToCarry(victim):
		return false, fmt.Errorf("%w: no space in %s to copy the live entries of %s", ErrDiskFull, r.dir, victim.name)
	}
	return false, r.empty(victim, true, nil)
}

// isOverfull reports whether the victim's entries must go cold now. Otherwise erasures that follow each other would let
// the segments grow without bound.
func (r *reclaimer) isOverfull(victim *segment) bool {
	due, hot, _ := r.due(victim, false)
	return due && !hot && !r.mayFallBehind()
}

// moveToCold is the ordinary step for an overfull log. An erasure does not depend on its success.
func (r *reclaimer) moveToCold(victim *segment) (advanced bool) {
	left, full := r.emptyTrash()
	return left || full == nil && r.empty(victim, false, nil) == nil
}

// makeRoomToCarry reports whether all that is live in the victim can be carried. It gives up the ballast if necessary.
func (r *reclaimer) makeRoomToCarry(victim *segment) bool {
	hasRoom := func() bool {
		r.space.check()
		r.index.mu.RLock()
		defer r.index.mu.RUnlock()
		n := victim.liveBytes
		for _, g := range r.index.groups {
			n += int64(stateSize(g))
		}
		return r.hasRoomLocked(n)
	}
	return hasRoom() || r.space.ballast.release() && hasRoom()
}

// removeStraySpares removes the spares before a fence whose removal has failed, which the pool only logs.
func (r *reclaimer) removeStraySpares(fence uint64) error {
	names, err := r.fs.List(r.dir)
	if err != nil {
		return fmt.Errorf("wal: list %s: %w", r.dir, err)
	}
	for _, name := range names {
		was, isSpare := strings.CutSuffix(name, spareSuffix)
		if number, ok := parseSegmentName(was); !isSpare || !ok || number >= fence {
			continue
		}
		if err := r.fs.Remove(path.Join(r.dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("wal: remove %s: %w", name, err)
		}
	}
	switch err := syncNames(r.fs, r.dir); {
	case noDescriptor(err):
		return fmt.Errorf("wal: sync %s: %w", r.dir, err)
	case err != nil:
		return r.index.fail("sync directory", err)
	}
	return nil
}
