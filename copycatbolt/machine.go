package copycatbolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// machine is the state machine of one subscription.
//
// Without a position to resume from, its state is the empty database, whatever the file holds. The file is
// replaced only when the cluster's state is known and whole.
type machine struct {
	*replica
	singleApplier
	resumeAt copycat.Position
	refuse   func(error) // fails the opening, after an error that a repeated Restore would meet again

	loaded  atomic.Bool   // the file is the state
	loading chan struct{} // a mutex for the restores, which does not stop virtual time
}

// singleApplier completes the interfaces of a machine. It is nil, because CopyCat calls ApplyCommits instead.
type singleApplier interface {
	Apply(first uint64, changes [][]byte) []any
	copycat.CommitApplier
}

var _ interface {
	copycat.Durable
	copycat.BatchApplier
	copycat.Digester
	copycat.StateSizer
} = (*machine)(nil)

func newMachine(r *replica, resumeAt copycat.Position, refuse func(error)) *machine {
	m := &machine{replica: r, resumeAt: resumeAt, refuse: refuse, loading: make(chan struct{}, 1)}
	m.loaded.Store(!resumeAt.IsZero())
	return m
}

func (m *machine) AppliedPosition() (copycat.Position, error) { return m.resumeAt, nil }

func (m *machine) ApplyCommits(batch []copycat.CommitChanges) ([]any, error) {
	changes := changesOf(batch)
	err := m.useLoaded(func(f *file) error { return f.applyAll(changes, m.apply) })
	if errors.Is(err, errOtherPrefix) {
		m.superseded.Store(true)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", m.store.path, err)
	}
	results := make([]any, len(changes))
	for i, c := range changes {
		results[i] = c.outcome
		if errors.Is(c.rejection, ErrPanicked) { // the panic's value may have secret data
			m.logger().Warn("a change was rejected, because the Apply function has panicked", "change", c.commit.First)
		}
	}
	return results, nil
}

func (m *machine) SavePosition(p copycat.Position) error {
	return m.useLoaded(func(f *file) error {
		return f.write(func(tx *bolt.Tx) error {
			stored, err := takeMeta(tx)
			if err != nil {
				return err
			}
			stored.Position = p
			return stored.write(tx)
		})
	})
}

// useLoaded is store.use for a write.
func (m *machine) useLoaded(do func(*file) error) error {
	if err := m.ensureLoaded(); err != nil {
		return err
	}
	return m.store.use(do)
}

// ensureLoaded makes the file an empty copy if CopyCat has found no Restore necessary, as for the first subscriber.
func (m *machine) ensureLoaded() error {
	if m.loaded.Load() {
		return nil
	}
	m.loading <- struct{}{}
	defer func() { <-m.loading }()
	if m.loaded.Load() {
		return nil
	}
	return m.restoreLocked(bytes.NewReader(nil))
}

func (m *machine) Restore(from io.Reader) error {
	m.loading <- struct{}{}
	defer func() { <-m.loading }()
	err := m.restoreLocked(from)
	if errors.Is(err, ErrFormat) || errors.Is(err, copycat.ErrExistingData) {
		m.refuse(err)
	}
	return err
}

func (m *machine) restoreLocked(from io.Reader) error {
	snapshot, err := newLoader(from)
	if err != nil {
		return err
	}
	if original := m.original.Load(); original != nil && *original != snapshot.origin {
		return errOtherOrigin
	}
	err = m.store.replace(m.superseded.Load(), func(next *file) error {
		if err := snapshot.load(next); err != nil {
			return err
		}
		return next.write((&meta{Owner: m.owner, Origin: snapshot.origin}).write)
	})
	if err != nil {
		return err
	}
	m.original.Store(nil)
	m.superseded.Store(false)
	m.loaded.Store(true)
	return m.store.syncDirectory()
}

var errInsideEntry = errors.New("the file has a part of the next entry")

// Capture begins a read transaction, which copies nothing.
func (m *machine) Capture() (func(io.Writer) error, error) {
	if !m.loaded.Load() {
		return func(w io.Writer) error { return writeSnapshot(w, origin{}, nil) }, nil
	}
	f, err := m.store.acquire()
	if err != nil {
		return nil, err
	}
	tx, err := f.Begin(false)
	if err != nil {
		m.store.release(f)
		return nil, err
	}
	finish := func() {
		_ = tx.Rollback() // it fails only if it is repeated
		m.store.release(f)
	}
	keep := context.AfterFunc(m.store.life, finish) // a snapshot that has not begun does not keep the file locked
	return func(w io.Writer) error {
		if !keep() {
			return copycat.ErrClosed
		}
		defer finish()
		return catchCorruption(func() error {
			stored, err := metaOfWholeEntry(tx)
			if err != nil {
				return err
			}
			return writeSnapshot(w, stored.Origin, tx)
		})
	}, nil
}

// metaOfWholeEntry fails unless the content is exactly the state at the stored position.
func metaOfWholeEntry(tx *bolt.Tx) (*meta, error) {
	stored, err := requireMeta(tx)
	if err == nil && !stored.Partial.IsZero() {
		return nil, errInsideEntry
	}
	return stored, err
}

// StateDigest reads the whole database, because bbolt does not tell what a transaction has changed. Over time
// that costs no more than the snapshots, whose frequency follows the bytes written.
func (m *machine) StateDigest() []byte {
	if m.options.noDigest || !m.loaded.Load() {
		return nil
	}
	hash := xxhash.New()
	err := m.store.read(func(tx *bolt.Tx) error {
		if _, err := metaOfWholeEntry(tx); err != nil {
			return err
		}
		return writeContent(hash, tx)
	})
	if err != nil {
		m.logger().Warn("the copy cannot be compared with the others", "cause", err)
		return nil
	}
	return hash.Sum(nil)
}

// StateSize counts the pages that are in use, which is more than a snapshot has.
func (m *machine) StateSize() int64 {
	size := int64(-1)
	if m.loaded.Load() {
		_ = m.store.read(func(tx *bolt.Tx) error { // after an error the size is unknown
			size = tx.Size() - int64(tx.DB().Stats().FreeAlloc)
			return nil
		})
	}
	return size
}
