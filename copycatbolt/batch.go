package copycatbolt

import (
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// writePauses lie between the attempts to commit. The callers of Propose get their results if one succeeds.
var writePauses = []time.Duration{10 * time.Millisecond, 100 * time.Millisecond, time.Second}

var errOtherPrefix = fmt.Errorf("%w: the file has a part of an entry that the log lacks", copycat.ErrForeignPosition)

// applyAll stores the changes in one transaction, and sets their outcomes. After ErrUnknownChange, the file has those
// before the unknown one, even in the middle of a log entry.
func (s *store) applyAll(changes []change, apply applyFunc) error {
	b := &batch{changes: changes, apply: apply}
	err := s.update(b.fill)
	for _, pause := range writePauses {
		if !errors.Is(err, errCommit) || pace.Sleep(s.life, pause) != nil {
			break
		}
		err = s.update(b.fill)
	}
	if err != nil {
		return err
	}
	for _, c := range changes {
		if c.outcome != nil {
			callAll(c.outcome.afterCommit)
		}
	}
	return b.unknown
}

func callAll(functions []func()) {
	for _, f := range functions {
		f()
	}
}

// batch is the changes of one transaction.
type batch struct {
	changes []change
	apply   applyFunc
	unknown error // the ErrUnknownChange at which the last call of fill has stopped
}

// fill applies the changes that the file lacks. It has some after a restart in the middle of an entry, and all if only
// the last sync of the previous attempt has failed.
func (b *batch) fill(o *overlay, m *meta) error {
	if !m.isContinuedBy(b.changes[0].commit.Position) {
		return errOtherPrefix
	}
	b.unknown = nil
	for i := range b.changes {
		c := &b.changes[i]
		if c.commit.First <= m.Applied {
			continue
		}
		var err error
		if c.outcome, err = b.apply(o, c.data, c.commit); err != nil {
			return b.stopAt(c, o, m, fmt.Errorf("change %d: %w", c.commit.First, err))
		}
		if c.outcome.rejection != nil {
			o.rollBack()
		}
		o.keep()
		m.advance(c)
	}
	return nil
}

// stopAt ends the batch before a change that has failed. It keeps the earlier ones unless the file is at fault.
func (b *batch) stopAt(c *change, o *overlay, m *meta, cause error) error {
	if !errors.Is(cause, ErrUnknownChange) {
		return cause
	}
	if m.Unknown != nil { // an earlier subscription has stopped at the same change, so there is nothing to store
		return cause
	}
	o.rollBack()
	b.unknown, m.Unknown = cause, &unknownChange{Data: c.data, Commit: c.commit}
	return nil
}

// isContinuedBy reports whether the entry at p can be applied to the file. CopyCat verifies only the stored Position.
func (m *meta) isContinuedBy(p copycat.Position) bool {
	return m.Partial.IsZero() || p.Compare(m.Position) <= 0 || p == m.Partial
}

// advance records that the file has a change.
func (m *meta) advance(c *change) {
	m.Applied, m.Partial, m.Unknown = c.commit.First, c.commit.Position, nil
	if c.endsEntry {
		m.Position, m.Partial = c.commit.Position, copycat.Position{}
	}
}
