package queue

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/lease"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

var format = base.Format{Kind: base.Queue, Version: 1}

// timerStep is the resolution of delays and timeouts. It bounds the log entries that they cost.
const timerStep = 10 * time.Millisecond

type result struct {
	item   item
	err    error
	listed copycat.SessionID // the session that a refused put has entered in the line, if any
}

type machine struct {
	items
	limits queuepb.Limits
	retry  Retry // zero until the first RETRY command: every failed item returns at once
	keys   onceKeys

	consumers, producers line

	putTimes putTimes
}

func newMachine() *machine {
	return &machine{items: newItems(), limits: queuepb.Limits{Items: DefaultCapacity, Bytes: DefaultMaxBytes}}
}

// fits reports whether the queue has capacity for one more value of this size.
func (m *machine) fits(size int) bool {
	return uint64(m.length()+1) <= m.limits.Items && m.bytes+uint64(size) <= m.limits.Bytes
}

// free returns what producers wait for. It is negative after a limit was lowered.
func (m *machine) free() share {
	return share{int64(m.limits.Items) - int64(m.length()), int64(m.limits.Bytes) - int64(m.bytes)}
}

// takable returns what consumers wait for.
func (m *machine) takable() share { return share{items: int64(m.ready.Len())} }

// maxValueBytes bounds the values that an empty queue accepts.
func (m *machine) maxValueBytes() int { return int(min(m.limits.Bytes, structures.MaxValueBytes)) }

// limitsAfter returns the limits that a LIMIT command leads to.
func (m *machine) limitsAfter(l *queuepb.Limits) queuepb.Limits {
	return queuepb.Limits{Items: cmp.Or(l.GetItems(), m.limits.Items), Bytes: cmp.Or(l.GetBytes(), m.limits.Bytes)}
}

func (m *machine) Apply(c copycat.Commit, data []byte) result {
	var cmd queuepb.Command
	if cmd.Unmarshal(data) != nil || len(cmd.Skip) > maxSkipped || cmd.Nanos < 0 || cmd.Nanos > int64(2*base.LongestDuration) {
		return result{err: structures.ErrInvalid}
	}
	now, due := c.Time.UnixNano(), int64(0)
	if cmd.Nanos > 0 {
		due = now + cmd.Nanos
	}
	switch cmd.Op {
	case queuepb.Command_PUT:
		return m.put(c, &cmd, due)
	case queuepb.Command_PUT_ONCE:
		return m.putOnce(c, &cmd)
	case queuepb.Command_TAKE:
		return m.take(c, &cmd, due)
	case queuepb.Command_ACK, queuepb.Command_NACK, queuepb.Command_UNDO, queuepb.Command_EXTEND:
		it, ok := m.inFlight.Get(item{owner: lease.ID{Session: cmd.Session, Serial: cmd.Serial}})
		if !ok {
			return result{err: structures.ErrSessionLost}
		}
		m.settle(it, cmd.Op, now, due)
	case queuepb.Command_LIMIT:
		m.limits = m.limitsAfter(cmd.Limits)
	case queuepb.Command_WAIT:
		m.consumers.join(c, 0)
	case queuepb.Command_LEAVE:
		m.consumers.leave(c.Session)
	case queuepb.Command_WAIT_TO_PUT:
		m.producers.join(c, int64(cmd.ValueBytes))
	case queuepb.Command_LEAVE_PUT:
		m.producers.leave(c.Session)
	case queuepb.Command_RETRY:
		return result{err: m.setRetry(decodeRetry(cmd.Retry))}
	case queuepb.Command_REQUEUE, queuepb.Command_DISCARD:
		return result{err: m.removeDead(cmd.Ids, cmd.Op == queuepb.Command_REQUEUE, now)}
	default:
		return result{err: structures.ErrInvalid}
	}
	return result{}
}

func (m *machine) put(c copycat.Commit, cmd *queuepb.Command, due int64) result {
	it := item{id: c.First, value: cmd.Value, schedule: schedule{due: due}}
	if err := base.CheckSize("value", len(it.value), m.maxValueBytes()); err != nil {
		return result{err: err}
	}
	if !m.fits(len(it.value)) {
		r := result{err: fmt.Errorf("%w: %d of %d items, %d of %d bytes", ErrFull, m.length(), m.limits.Items, m.bytes, m.limits.Bytes)}
		if cmd.Wait {
			m.producers.refused(c, int64(len(it.value)))
			r.listed = c.Session
		}
		return r
	}
	if m.length() == 0 {
		m.putTimes = putTimes{marks: m.putTimes.marks[:0]}
	}
	m.putTimes.note(it.id, c.Time.UnixNano())
	m.insert(it)
	m.producers.served(c, share{1, int64(len(it.value))}, m.free())
	return result{item: it}
}

func (m *machine) take(c copycat.Commit, cmd *queuepb.Command, due int64) result {
	owner := lease.ID{Session: cmd.Session, Serial: cmd.Serial}
	if !owner.Grantable(c) {
		return result{err: structures.ErrSessionLost}
	}
	if m.inFlight.Has(item{owner: owner}) {
		return result{err: structures.ErrInvalid}
	}
	it, found := m.ready.Min()
	if found && slices.Contains(cmd.Skip, it.id) {
		it, found = m.firstReadyExcept(cmd.Skip)
	}
	if !found {
		if cmd.Wait {
			m.consumers.join(c, 0)
		}
		return result{err: ErrEmpty}
	}
	m.remove(it)
	it.owner, it.due = owner, due
	it.attempts++
	m.insert(it)
	m.consumers.served(c, share{items: 1}, m.takable())
	return result{item: it}
}

func (m *machine) firstReadyExcept(skip []uint64) (first item, found bool) {
	m.ready.Ascend(func(next item) bool {
		first = next
		found = !slices.Contains(skip, next.id)
		return !found
	})
	return first, found
}

// settle applies a command to a delivery.
func (m *machine) settle(it item, op queuepb.Command_Op, now, due int64) {
	if op == queuepb.Command_NACK {
		m.fail(it, now)
		return
	}
	m.remove(it)
	switch op {
	case queuepb.Command_ACK:
		m.keys.dequeue(it.id, now)
		return
	case queuepb.Command_UNDO:
		it.owner, it.due = lease.ID{}, 0
		it.attempts--
	case queuepb.Command_EXTEND:
		if it.due != 0 {
			it.due = max(it.due, due)
		}
	}
	m.insert(it)
}

// fail ends a delivery without success. The item dies, is delayed, or returns to its place.
func (m *machine) fail(it item, now int64) {
	m.remove(it)
	it.owner, it.due = lease.ID{}, 0
	if m.retry.exhausted(it.attempts) {
		it.schedule = schedule{since: now, dead: true}
	} else if delay := m.retry.backoff(it.attempts); delay > 0 {
		it.schedule = schedule{due: now + int64(delay)}
	}
	m.insert(it)
}

func (m *machine) OnSession(c copycat.Commit, change copycat.SessionChange) {
	if change == copycat.SessionOpened {
		return
	}
	m.consumers.leave(c.Session)
	m.producers.leave(c.Session)
	var orphans []item
	m.inFlight.AscendGreaterOrEqual(item{owner: lease.ID{Session: uint64(c.Session)}}, func(it item) bool {
		if it.owner.Session != uint64(c.Session) {
			return false
		}
		orphans = append(orphans, it)
		return true
	})
	for _, it := range orphans {
		m.fail(it, c.Time.UnixNano())
	}
}

func (m *machine) NextDeadline() time.Time {
	delayed, _ := m.delayed.Min()
	timeout, _ := m.timeouts.Min()
	due := min(cmp.Or(delayed.due, timeout.due), cmp.Or(timeout.due, delayed.due))
	if k, ok := m.keys.next(); ok {
		forget := time.Unix(0, k.until).Add(forgetStep - 1).Truncate(forgetStep).UnixNano()
		due = min(cmp.Or(due, forget), forget)
	}
	if due == 0 {
		return time.Time{}
	}
	return time.Unix(0, due).Add(timerStep - 1).Truncate(timerStep)
}

func (m *machine) OnTimer(c copycat.Commit) {
	now := c.Time.UnixNano()
	m.keys.forget(now)
	for it, ok := m.timeouts.Min(); ok && it.due <= now; it, ok = m.timeouts.Min() {
		m.fail(it, now)
	}
	for it, ok := m.delayed.Min(); ok && it.due <= now; it, ok = m.delayed.Min() {
		m.remove(it)
		m.insertLast(it, now)
	}
}
