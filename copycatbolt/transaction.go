package copycatbolt

import (
	"errors"
	"fmt"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// bbolt has no savepoints, and cannot tell whether a call has written. So after a rejection, the transaction is rolled back and
// repeated without that change. With many rejections that would take quadratic time. Once the repetitions have cost
// about as much as a commit, the changes so far are therefore committed, even in the middle of a log entry.

// maxRepeated is about how many changes can be applied in the time of one commit.
const maxRepeated = 256

// writePauses lie between the attempts to commit. The callers of Propose get their results if one succeeds.
var writePauses = []time.Duration{10 * time.Millisecond, 100 * time.Millisecond, time.Second}

var (
	errRepeat      = errors.New("the transaction must be repeated")
	errOtherPrefix = fmt.Errorf("%w: the file has a part of an entry that the log lacks", copycat.ErrForeignPosition)
)

// applyAll stores the changes in as few transactions as it can. After an error, the file has those before the one that failed.
func (f *file) applyAll(changes []change, apply applyFunc) error {
	for len(changes) > 0 {
		t := &transaction{file: f, apply: apply, changes: changes}
		if err := t.commit(); err != nil {
			return err
		}
		if t.failure != nil {
			return t.failure
		}
		changes = changes[len(t.changes):]
	}
	return nil
}

// transaction stores the first changes of a batch.
type transaction struct {
	file     *file
	apply    applyFunc
	changes  []change // it may drop some at the end
	repeated int      // accepted changes that were rolled back
	failure  error    // of a change that it has dropped
}

func (t *transaction) commit() error {
	for pauses := writePauses; len(t.changes) > 0; {
		filled := false
		err := t.file.write(func(tx *bolt.Tx) error {
			err := t.fill(tx)
			filled = err == nil
			return err
		})
		writeFailed := filled && err != nil && !errors.Is(err, ErrCorrupt)
		switch {
		case errors.Is(err, errRepeat):
		case writeFailed && len(pauses) > 0:
			time.Sleep(pauses[0])
			pauses = pauses[1:]
		default:
			return err
		}
	}
	return nil
}

// fill applies the changes that are neither rejected nor in the file already. Some are in the file after a restart in the middle of
// an entry, and all are if only the last sync of the previous attempt has failed.
func (t *transaction) fill(tx *bolt.Tx) error {
	m, err := takeMeta(tx)
	if err != nil {
		return err
	}
	if !m.isContinuedBy(t.changes[0].commit.Position) {
		return errOtherPrefix
	}
	accepted, isolator := 0, newIsolator(tx)
	for i := 0; i < len(t.changes); i++ { // applyAt may drop the later changes
		c := &t.changes[i]
		if c.commit.First <= m.Applied {
			continue
		}
		if c.rejection == nil {
			if err := t.applyAt(tx, isolator, i, accepted); err != nil {
				return err
			}
			accepted++
		}
		m.advance(c)
	}
	return m.write(tx)
}

// applyAt applies the change at an index. It returns errRepeat if the transaction must not keep what that has written.
func (t *transaction) applyAt(tx *bolt.Tx, isolator *isolator, index, acceptedBefore int) error {
	c := &t.changes[index]
	t.file.watcher.take() // this package's own calls
	err := t.apply(tx, c)
	switch calls := t.file.watcher.take(); {
	case calls.moved && acceptedBefore > 0:
		c.outcome, c.rejection = nil, nil
		t.changes, t.failure = t.changes[:index], nil
	case err != nil:
		t.changes, t.failure = t.changes[:index], fmt.Errorf("change %d: %w", c.commit.First, err)
	case c.rejection == nil:
		if isLast := index == len(t.changes)-1; !isLast && !isolator.isolate(calls.putKeys) {
			t.changes, t.failure = t.changes[:index+1], nil
		}
		return nil
	default:
		if t.repeated += acceptedBefore; t.repeated > maxRepeated {
			t.changes = t.changes[:index+1]
		}
	}
	return errRepeat
}

// isContinuedBy reports whether the entry at p can be applied to the file. CopyCat verifies only the stored Position.
func (m *meta) isContinuedBy(p copycat.Position) bool {
	return m.Partial.IsZero() || p.Compare(m.Position) <= 0 || p == m.Partial
}

// advance records that the file has a change.
func (m *meta) advance(c *change) {
	m.Applied, m.Partial = c.commit.First, c.commit.Position
	if c.endsEntry {
		m.Position, m.Partial = c.commit.Position, copycat.Position{}
	}
}
