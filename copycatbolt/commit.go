package copycatbolt

import (
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"
)

// errCommit marks a failure to store a transaction, which another attempt may not meet.
var errCommit = errors.New("commit")

// update lets fill write to an overlay and to the meta, and commits both.
func (f *file) update(changed *keySet, fill func(*overlay, *meta) error) error {
	committing := 0 // the transaction's ID, once only the commit remains
	err := f.write(func(tx *bolt.Tx) error {
		m, err := requireMeta(tx)
		if err != nil {
			return err
		}
		o := newOverlay(tx)
		if err := fill(o, m); err != nil {
			return err
		}
		if err := o.flushVersion(); err != nil {
			return err
		}
		flusher := flusher{sum: *m.Digest, changed: changed}
		if err := flusher.flush(o.root, o.root.stored); err != nil {
			return err
		}
		m.Digest = &flusher.sum
		if err := m.write(tx); err != nil {
			return err
		}
		committing = tx.ID()
		return nil
	})
	if err == nil || committing == 0 || errors.Is(err, ErrCorrupt) {
		return err
	}
	viewErr := f.View(func(tx *bolt.Tx) error {
		f.hasUnsyncedCommit = tx.ID() == committing
		return nil
	})
	return errors.Join(fmt.Errorf("%w: %w", errCommit, err), viewErr)
}

// update is file.update on the current file. It reports the changed keys also after an error, because readers may see
// a commit that has failed.
func (s *store) update(fill func(*overlay, *meta) error) error {
	if err := s.lockForWriting(); err != nil {
		return err
	}
	var changed *keySet
	if s.onChange != nil || s.uncopied != nil {
		changed = &keySet{}
	}
	err := s.use(func(f *file) error { return f.update(changed, fill) })
	if s.uncopied != nil {
		s.uncopied.addAll(changed)
	}
	s.writing.Unlock()
	s.report(changed)
	return err
}

func (s *store) report(changed *keySet) {
	if s.onChange != nil && !changed.isEmpty() {
		s.onChange(changed.changes())
	}
}

// lockForWriting takes s.writing, once the current file may be written.
//
// If the last sync of a commit fails, the commit is visible, but bbolt rolls it back in memory. It then takes the pages
// that the commit has released for free, although earlier readers still use them. So new readers get a new handle,
// and the writer waits until the old handle has closed.
func (s *store) lockForWriting() error {
	for {
		s.writing.Lock()
		err := s.use(s.reopenIfUnsyncedLocked)
		retired := s.retired
		if err == nil && (retired == nil || isClosed(retired)) {
			return nil
		}
		s.writing.Unlock() // Compact may be among the readers, and needs the lock to finish
		if err != nil {
			return err
		}
		select {
		case <-retired:
		case <-s.life.Done():
			return s.errClosed()
		}
	}
}

func (s *store) reopenIfUnsyncedLocked(f *file) error {
	if !f.hasUnsyncedCommit {
		return nil
	}
	next, err := f.reopen()
	if err != nil {
		return fmt.Errorf("%w: reopen after a failed sync: %w", errCommit, err)
	}
	s.retired = f.closed
	s.install(next)
	return nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
