package eventlog

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// A log stays at its limit once it has carried that much. A consumer that begins at the oldest event then holds back the
// whole log, and would stop the next append. So its handle widens the limit by half, and a writer narrows it again once
// the consumers have caught up. Apply ignores both commands if a program has chosen a limit meanwhile, and a crash at
// any point leaves a log that works.
const (
	// headroom is what the writers may append between the warning about a consumer and a full log.
	headroom = DefaultMaxBytes / 2
	// widenedBytes is odd, because Apply would not take it as a choice if a program named the stored limit.
	widenedBytes = DefaultMaxBytes + headroom + 1
	// narrowAt is above DefaultMaxBytes, so that a writer does not narrow the limit before the consumer is stored.
	narrowAt = DefaultMaxBytes + headroom/4
)

func (m *machine) isWidened() bool {
	return m.policy == eventlogpb.Policy_KEEP && m.retention.MaxBytes == widenedBytes
}

// nominalBytes is the limit without any widening.
func (m *machine) nominalBytes() int64 {
	if m.isWidened() {
		return DefaultMaxBytes
	}
	return m.retention.MaxBytes
}

func (m *machine) canWiden() bool { return m.mayKeep() && m.retention.MaxBytes == DefaultMaxBytes }

func (m *machine) hasSlowConsumer() bool {
	_, bytes := m.slowest()
	return bytes > DefaultMaxBytes-headroom
}

func (m *machine) needsWidening() bool { return m.canWiden() && m.hasSlowConsumer() }

func (m *machine) needsNarrowing() bool {
	return m.isWidened() && m.records.size() >= narrowAt && !m.hasSlowConsumer()
}

// wouldCrowd reports whether c, once it is stored, leaves less than the headroom below DefaultMaxBytes.
func (m *machine) wouldCrowd(c consumer) bool {
	retained, lost := m.lag(c)
	return c.offset <= m.next && lost == 0 && m.records.sizeOfLast(retained) > DefaultMaxBytes-headroom
}

// reachesBack reports whether storing c may hold back events that the consumer of that name does not hold now.
func (m *machine) reachesBack(c consumer, rewind bool) bool {
	stored, known := m.consumers.Get(c)
	if c.offset < stored.offset {
		return rewind
	}
	_, lost := m.lag(stored)
	return !known || stored.dormant || lost > 0
}

// storeWithHeadroom calls store, which stores c, and sees to it that the writers keep their headroom.
func (l *Log[T]) storeWithHeadroom(ctx context.Context, c consumer, rewind bool, store func() error) error {
	m := l.machine
	if !l.holds(func() bool { return m.reachesBack(c, rewind) }) {
		return store()
	}
	// An earlier consumer may have used the headroom up. Narrowing drops what no consumer needs beyond DefaultMaxBytes.
	hasSurplus := func() bool { return m.isWidened() && m.records.size() > DefaultMaxBytes && c.offset == Oldest }
	if err := l.resize(ctx, DefaultMaxBytes, hasSurplus); err != nil {
		return err
	}
	if err := l.resize(ctx, widenedBytes, func() bool { return m.canWiden() && m.wouldCrowd(c) }); err != nil {
		return err
	}
	if err := store(); err != nil {
		return err
	}
	// This copy may have lagged, or a writer has just narrowed the limit. c is stored, so the call has succeeded.
	_ = l.resize(ctx, widenedBytes, m.needsWidening)
	return nil
}

// narrow ends a widening that is no longer needed. If it fails, the next append tries again.
func (l *Log[T]) narrow(ctx context.Context) {
	if !l.narrowing.CompareAndSwap(false, true) {
		return
	}
	defer l.narrowing.Store(false)
	if l.resize(ctx, DefaultMaxBytes, l.machine.needsNarrowing) == nil {
		_ = l.resize(ctx, widenedBytes, l.machine.needsWidening) // a consumer has begun meanwhile
	}
}

// keepingLimit returns the limit that SetRetention stores with the policy KEEP.
func (l *Log[T]) keepingLimit(ctx context.Context) int64 {
	m := l.machine
	beginsCrowded := l.holds(func() bool { return !m.mayKeep() && m.hasSlowConsumer() })
	if l.holds(m.isWidened) || beginsCrowded && l.handle.TryUpgrade(ctx, base.V6, keepFeature) {
		return widenedBytes
	}
	return DefaultMaxBytes
}

// resize stores a limit with the policy KEEP if isDue, which reads the state, holds on a current copy.
func (l *Log[T]) resize(ctx context.Context, limit int64, isDue func() bool) error {
	if !l.holds(isDue) || l.unstoredChoice.Load() {
		return nil
	}
	if !l.handle.TryUpgrade(ctx, base.V7, "widening an event log for a new consumer (automatic)") {
		return l.resizeInVersion6(ctx, limit, isDue)
	}
	var due bool
	if err := l.handle.Read(ctx, []copycat.ReadLevel{copycat.Linearizable}, func() { due = isDue() }); err != nil || !due {
		return err
	}
	r, err := l.handle.ProposeAs(ctx, base.V7, &eventlogpb.Command{Op: eventlogpb.Command_RESIZE, Named: &eventlogpb.Retention{MaxBytes: limit}})
	if errors.Is(err, copycat.ErrNoResult) { // it is committed, typically inside a snapshot
		return nil
	}
	return cmp.Or(err, r.err)
}

// applyResize executes RESIZE.
func (m *machine) applyResize(now time.Time, limit int64) result {
	if !m.mayKeep() {
		return result{}
	}
	named := &eventlogpb.Retention{MaxBytes: limit}
	return m.applyRetention(now, &eventlogpb.Command{Op: eventlogpb.Command_UPDATE_RETENTION, Named: named, Policy: eventlogpb.Policy_KEEP})
}

// holds evaluates a condition on the local copy. It is false if the handle has stopped, which the next call reports.
func (l *Log[T]) holds(condition func() bool) (is bool) {
	_ = l.handle.View(func() { is = condition() })
	return is
}
