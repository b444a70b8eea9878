package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// Log is the durable log store of a node: of all its groups. All methods are
// safe for concurrent use, except that Flush has one caller at a time: the
// committer once Start was called, and nobody after Close.
type Log struct {
	env
	lock io.Closer

	// Each part uses only those above it. Locks are taken in the order reclaimer.mu,
	// writer.mu, index.mu, queue.mu.
	queue     queue
	space     space
	index     index
	cold      coldTier
	spares    sparePool
	erasures  erasures
	writer    writer
	reclaimer reclaimer

	damages []*DamageError // found at recovery
}

// env is what all parts of a Log share.
type env struct {
	opts     Options
	fs       vfs.FS
	dir      string
	logger   *slog.Logger
	identity uint64
	run      runners
	count    counters
}

func newLog(o Options) *Log {
	l := &Log{env: env{opts: o, fs: o.FS, dir: o.Dir, logger: o.Logger}}
	e := &l.env
	l.run.init()
	l.queue.groups = map[uint64]*groupQueue{}
	l.space = space{env: e, ballast: ballast{env: e}}
	l.index = index{
		env: e, cache: cache{opts: &e.opts}, groups: map[uint64]*group{}, suspects: map[uint64]*group{}, allocated: map[uint64]struct{}{},
		refused: map[uint64]refusal{}, segments: map[uint64]*segment{}, lost: map[uint64][]span{},
	}
	l.cold = coldTier{env: e, index: &l.index, store: o.Cold}
	l.spares = sparePool{env: e, mu: &l.writer.mu}
	l.erasures = erasures{env: e, index: &l.index}
	l.writer = writer{env: e, queue: &l.queue, space: &l.space, index: &l.index, spares: &l.spares}
	l.reclaimer = reclaimer{
		env: e, queue: &l.queue, space: &l.space, index: &l.index, cold: &l.cold, spares: &l.spares, erasures: &l.erasures, writer: &l.writer,
	}
	return l
}

type counters struct {
	batches, bytes, refused            atomic.Uint64
	cacheHits, diskReads, coldReads    atomic.Uint64
	coldMoved, segments, reused, freed atomic.Uint64
	lost                               atomic.Uint64
}

// NewGroup returns the next local group number, never given out before, not
// even by an earlier life of the directory, nor to a group that was removed.
// The group exists once an update of it is durable. Numbers are reserved on
// disk ahead of time: on a disk that has been full from the start there are
// none, and the error is ErrDiskFull. With room again it is ErrNoNumbers once
// more, and the flush that this call has asked for reserves some.
func (l *Log) NewGroup() (uint64, error) {
	n, err := l.index.nextNumber()
	switch {
	case !errors.Is(err, ErrNoNumbers):
	case l.space.check():
		err = fmt.Errorf("%w: %w", l.space.fullError(), err)
	default:
		// Without a group there is nobody else who would have anything written.
		l.Submit(nil, func(error) {})
	}
	return n, err
}

// Submit queues updates and returns at once. The queue has no bound of its
// own: raft's limits on what is in flight are it, and Stats tells its bytes.
//
// done is called once, from Flush, when all the updates are durable and
// visible, or with an error. Of several updates those without a fault are
// durable all the same; a caller that must know which submits them one by
// one. After an error other than ErrFailed and ErrClosed the refused update
// has changed nothing and never will.
//
// When an update with entries or a hard state is refused with ErrDiskFull, so
// are all later ones of its group (except a Remove), until that very update
// is submitted again, with the same entries and hard state by pointer: what the group had
// under way behind it must not become durable before it. A group that starts
// over from State is free of this.
//
// Updates of one group are made durable in the order of submission, and done
// is called in that order for submissions that share a group; a submission of
// another group may be answered earlier when one group exceeds its quota.
//
// The updates and all they point to belong to the log until done is called. The
// entries, with their data, belong to it for good: it keeps the newest in memory
// as they are, and shares them with whoever reads, so that nobody may change
// them any more.
// done must not block for long (it holds up the committer) and may call any
// method but Flush and Close. After Close, done is called with ErrClosed before
// Submit returns.
func (l *Log) Submit(updates []Update, done func(error)) {
	if !l.queue.add(updates, done) {
		done(ErrClosed)
		return
	}
	l.run.wake()
}

// Groups returns the state of all groups except suspects, by number.
func (l *Log) Groups() []GroupState {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	states := make([]GroupState, 0, len(l.index.groups))
	for _, g := range l.index.groups {
		if g.suspect == nil {
			states = append(states, g.state())
		}
	}
	slices.SortFunc(states, func(a, b GroupState) int { return cmp.Compare(a.Group, b.Group) })
	return states
}

// State returns the state of one group: a number from NewGroup has a zero
// state until its first update is durable.
func (l *Log) State(number uint64) (GroupState, error) {
	l.index.mu.Lock()
	defer l.index.mu.Unlock()
	delete(l.index.refused, number)
	g, err := l.index.groupLocked(number)
	if err != nil {
		return GroupState{}, err
	}
	return g.state(), nil
}

// Suspects returns the groups that were set aside, by number, until they are
// removed.
func (l *Log) Suspects() []Suspect {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	var list []Suspect
	for _, g := range l.index.suspects {
		s := *g.suspect
		s.Meta, s.HardState = g.meta, g.state().HardState
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b Suspect) int { return cmp.Compare(a.Group, b.Group) })
	return list
}

// Damages returns what recovery found unreadable below the durable mark, with
// the place. If a whole batch or segment is lost, groups that were created
// and never written to again may be missing without being suspects: a node
// that sees a damage of an unknown group must not start replicas that it
// does not find here as if they were new.
func (l *Log) Damages() []*DamageError { return slices.Clone(l.damages) }

// Stats returns the counters.
func (l *Log) Stats() Stats {
	s := Stats{
		Batches: l.count.batches.Load(), BytesWritten: l.count.bytes.Load(),
		Refused: l.count.refused.Load(), CacheHits: l.count.cacheHits.Load(), DiskReads: l.count.diskReads.Load(),
		ColdReads: l.count.coldReads.Load(), ColdMoved: l.count.coldMoved.Load(),
		SegmentsMade: l.count.segments.Load(), SegmentsReused: l.count.reused.Load(), SegmentsFreed: l.count.freed.Load(), Lost: l.count.lost.Load(),
	}
	s.QueuedUpdates, s.QueuedBytes = l.queue.load()
	s.ColdFailed = l.cold.hasFailed()
	s.ColdEntries, s.ColdBytes = l.index.coldSize()
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	s.Segments, s.CacheBytes = len(l.index.order), l.index.cache.bytes
	s.Suspects = len(l.index.suspects)
	for _, seg := range l.index.order {
		s.SegmentBytes += seg.end
	}
	return s
}

// SegmentSpace returns Stats.SegmentBytes, and about how much the segments may hold before entries move to the cold
// store, if later entries have the same size. Unlike Stats, it does not visit the groups.
func (l *Log) SegmentSpace() (used, limit int64) {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	entries := 0
	for _, seg := range l.index.order {
		used += seg.end
		entries += seg.live
	}
	return used, l.space.hotBytesFor(entries, used)
}

// Health returns nil, or an error that is ErrDiskFull (soft), ErrFailed (for good) or
// ErrClosed. It looks at the free space, which is a system call: who writes nothing,
// perhaps since there is no room for what it waits for, hears of a full disk here alone.
func (l *Log) Health() error { return l.health(true) }

// LastHealth is Health as of the last look at the free space, which a log that was started takes every
// two seconds, and as it writes. It asks no file system, which may hang.
func (l *Log) LastHealth() error { return l.health(false) }

func (l *Log) health(look bool) error {
	if err := l.Failure(); err != nil {
		return err
	}
	return l.space.health(look)
}

// Failure returns nil, or ErrFailed or ErrClosed. Unlike Health it asks no file system, which
// may hang.
func (l *Log) Failure() error {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	return l.index.usableLocked()
}

// Reserve returns Options.ReserveBytes: what others who write to the same disk
// should leave free.
func (l *Log) Reserve() uint64 { return l.opts.ReserveBytes }

// closeTime is for how long Close writes what is queued. Behind a slow disk that may be minutes' worth, for which
// the node would be neither up nor free to start again. Nobody was told that any of it is durable.
const closeTime = 5 * time.Second

// Close stops and waits for what Start started, writes what is queued, seals,
// and gives the directory up. What is still queued after five seconds is answered with ErrClosed.
// It returns what went wrong; the log is closed in
// every case. On a full disk the cold store is not (ErrDiskFull): its files stay
// locked until the process ends. Reads that are under way finish. A second Close
// does nothing.
func (l *Log) Close() error {
	if !l.queue.close() {
		return nil
	}
	l.run.stop()
	var errs []error
	for began := time.Now(); ; {
		l.writer.mu.Lock()
		l.writer.tooLate = time.Since(began) >= closeTime
		l.writer.mu.Unlock()
		n, err := l.Flush()
		if err != nil && !errors.Is(err, ErrDiskFull) && !errors.Is(err, ErrClosed) {
			errs = append(errs, err)
		}
		if n == 0 {
			break
		}
	}
	l.reclaimer.mu.Lock()
	defer l.reclaimer.mu.Unlock()
	l.writer.mu.Lock()
	defer l.writer.mu.Unlock()
	if err := l.writer.sealLocked(true); err != nil && len(errs) == 0 && !errors.Is(err, ErrDiskFull) {
		errs = append(errs, err)
	}
	l.index.mu.Lock()
	l.index.closed = true
	order := l.index.order
	l.index.order, l.index.segments, l.writer.buf = nil, nil, nil
	for _, g := range l.index.groups { // a stopped node may stay referenced
		l.index.cache.drop(g, g.cache.last()+1)
	}
	l.index.mu.Unlock()
	for _, s := range order {
		errs = append(errs, s.release())
	}
	l.spares.dropAll()
	errs = append(errs, l.cold.close(), l.lock.Close())
	return errors.Join(errs...)
}
