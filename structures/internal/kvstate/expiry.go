package kvstate

import (
	"cmp"
	"time"

	"github.com/google/btree"

	"github.com/copycat-replication/copycat"
)

// index orders keys by deadline or by session. It omits the keys that have none.
type index[N cmp.Ordered] struct{ tree *btree.BTreeG[indexed[N]] }

type indexed[N cmp.Ordered] struct {
	by  N
	key string
}

func newIndex[N cmp.Ordered]() index[N] {
	return index[N]{btree.NewG(degree, func(a, b indexed[N]) bool {
		return a.by < b.by || a.by == b.by && a.key < b.key
	})}
}

func (x index[N]) add(by N, key string) {
	if by != *new(N) {
		x.tree.ReplaceOrInsert(indexed[N]{by, key})
	}
}

func (x index[N]) remove(by N, key string) {
	if by != *new(N) {
		x.tree.Delete(indexed[N]{by, key})
	}
}

// between returns the keys from first to last inclusive.
func (x index[N]) between(first, last N) (keys []string) {
	x.tree.AscendGreaterOrEqual(indexed[N]{by: first}, func(it indexed[N]) bool {
		if it.by > last {
			return false
		}
		keys = append(keys, it.key)
		return true
	})
	return keys
}

// NextDeadline implements copycat.TimerHandler.
func (m *Machine) NextDeadline() time.Time {
	if first, ok := m.deadlines.tree.Min(); ok {
		return time.Unix(0, first.by)
	}
	return time.Time{}
}

// OnTimer implements copycat.TimerHandler.
func (m *Machine) OnTimer(c copycat.Commit) {
	m.noteCall(c)
	if first, ok := m.deadlines.tree.Min(); ok {
		m.expire(m.deadlines.between(first.by, c.Time.UnixNano()))
	}
}

// OnSession implements copycat.SessionObserver.
func (m *Machine) OnSession(c copycat.Commit, change copycat.SessionChange) {
	m.noteCall(c)
	if change == copycat.SessionClosed || change == copycat.SessionExpired {
		m.expire(m.sessions.between(c.Session, c.Session))
	}
}

func (m *Machine) expire(keys []string) {
	revision := m.Revision + 1
	for _, key := range keys {
		m.remove(revision, key, EventExpire)
	}
	m.History.Trim()
}
