package queue

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/google/btree"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/lease"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

var format = base.Format{Kind: base.Queue, Version: 1}

type item struct {
	id       uint64 // the number of the command that put it
	value    []byte
	attempts uint64
	owner    lease.ID // zero unless in flight
}

func (it item) digest() base.Digest {
	return base.Hash("", it.value, it.id, it.attempts, it.owner.Session, it.owner.Serial)
}

type result struct {
	item item
	err  error
}

type machine struct {
	limits   queuepb.Limits
	ready    *btree.BTreeG[item] // by id
	inFlight *btree.BTreeG[item] // by owner
	bytes    uint64
	sum      base.Digest
}

func newMachine() *machine {
	const degree = 32
	return &machine{
		limits:   queuepb.Limits{Items: DefaultCapacity, Bytes: DefaultMaxBytes},
		ready:    btree.NewG(degree, func(a, b item) bool { return a.id < b.id }),
		inFlight: btree.NewG(degree, func(a, b item) bool { return a.owner.Less(b.owner) }),
	}
}

func (m *machine) treeOf(it item) *btree.BTreeG[item] {
	if it.owner.Serial == 0 {
		return m.ready
	}
	return m.inFlight
}

func (m *machine) insert(it item) {
	m.treeOf(it).ReplaceOrInsert(it)
	m.bytes += uint64(len(it.value))
	m.sum += it.digest()
}

func (m *machine) remove(it item) {
	m.treeOf(it).Delete(it)
	m.bytes -= uint64(len(it.value))
	m.sum -= it.digest()
}

func (m *machine) length() int { return m.ready.Len() + m.inFlight.Len() }

// fits reports whether the queue has room for count more values of this size.
func (m *machine) fits(count, size int) bool {
	return uint64(m.length()+count) <= m.limits.Items && m.bytes+uint64(count)*uint64(size) <= m.limits.Bytes
}

// maxValueBytes bounds the values that an empty queue accepts.
func (m *machine) maxValueBytes() int { return int(min(m.limits.Bytes, structures.MaxValueBytes)) }

// limitsAfter returns the limits that a LIMIT command leads to.
func (m *machine) limitsAfter(l *queuepb.Limits) queuepb.Limits {
	return queuepb.Limits{Items: cmp.Or(l.GetItems(), m.limits.Items), Bytes: cmp.Or(l.GetBytes(), m.limits.Bytes)}
}

func (m *machine) Apply(c copycat.Commit, data []byte) result {
	var cmd queuepb.Command
	if cmd.Unmarshal(data) != nil || len(cmd.Skip) > maxSkipped {
		return result{err: structures.ErrInvalid}
	}
	owner := lease.ID{Session: cmd.Session, Serial: cmd.Serial}
	switch cmd.Op {
	case queuepb.Command_PUT:
		return m.put(item{id: c.First, value: cmd.Value})
	case queuepb.Command_TAKE:
		return m.take(c, owner, cmd.Skip)
	case queuepb.Command_ACK, queuepb.Command_NACK, queuepb.Command_UNDO:
		it, ok := m.inFlight.Get(item{owner: owner})
		if !ok {
			return result{err: structures.ErrSessionLost}
		}
		m.settle(it, cmd.Op)
	case queuepb.Command_LIMIT:
		m.limits = m.limitsAfter(cmd.Limits)
	default:
		return result{err: structures.ErrInvalid}
	}
	return result{}
}

func (m *machine) put(it item) result {
	if err := base.CheckSize("value", len(it.value), m.maxValueBytes()); err != nil {
		return result{err: err}
	}
	if !m.fits(1, len(it.value)) {
		return result{err: fmt.Errorf("%w: %d of %d items, %d of %d bytes", ErrFull, m.length(), m.limits.Items, m.bytes, m.limits.Bytes)}
	}
	m.insert(it)
	return result{item: it}
}

func (m *machine) take(c copycat.Commit, owner lease.ID, skip []uint64) result {
	if !owner.Grantable(c) {
		return result{err: structures.ErrSessionLost}
	}
	if m.inFlight.Has(item{owner: owner}) {
		return result{err: structures.ErrInvalid}
	}
	var it item
	found := false
	m.ready.Ascend(func(next item) bool {
		it, found = next, !slices.Contains(skip, next.id)
		return !found
	})
	if !found {
		return result{err: ErrEmpty}
	}
	m.remove(it)
	it.owner = owner
	it.attempts++
	m.insert(it)
	return result{item: it}
}

// settle ends a delivery. Unless it is acknowledged, the item returns to its original place.
func (m *machine) settle(it item, op queuepb.Command_Op) {
	m.remove(it)
	if op == queuepb.Command_ACK {
		return
	}
	if op == queuepb.Command_UNDO {
		it.attempts--
	}
	it.owner = lease.ID{}
	m.insert(it)
}

func (m *machine) OnSession(c copycat.Commit, change copycat.SessionChange) {
	if change == copycat.SessionOpened {
		return
	}
	var orphans []item
	m.inFlight.AscendGreaterOrEqual(item{owner: lease.ID{Session: uint64(c.Session)}}, func(it item) bool {
		if it.owner.Session != uint64(c.Session) {
			return false
		}
		orphans = append(orphans, it)
		return true
	})
	for _, it := range orphans {
		m.settle(it, queuepb.Command_NACK)
	}
}

func (m *machine) Digest() base.Digest {
	return m.sum + base.Hash("", nil, m.limits.Items, m.limits.Bytes)
}

func (m *machine) Capture() func(*base.Writer) error {
	limits, ready, inFlight := m.limits, m.ready.Clone(), m.inFlight.Clone()
	return func(w *base.Writer) error {
		err := w.Write(&limits)
		write := func(it item) bool {
			if err == nil {
				err = w.Write(&queuepb.Item{Id: it.id, Value: it.value, Attempts: it.attempts, Session: it.owner.Session, Serial: it.owner.Serial})
			}
			return err == nil
		}
		ready.Ascend(write)
		inFlight.Ascend(write)
		return err
	}
}

func (m *machine) Restore(r *base.Reader) (func(), error) {
	restored := newMachine()
	if err := r.Read(&restored.limits); err != nil {
		return nil, err
	}
	for {
		var it queuepb.Item
		if err := r.Read(&it); errors.Is(err, io.EOF) {
			return func() { *m = *restored }, nil
		} else if err != nil {
			return nil, err
		}
		restored.insert(item{it.Id, it.Value, it.Attempts, lease.ID{Session: it.Session, Serial: it.Serial}})
	}
}
