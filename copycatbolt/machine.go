package copycatbolt

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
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

	loaded  atomic.Bool  // the file is the state
	loading iolock.Mutex // held during a restore
}

// singleApplier completes the interfaces of a machine. It is nil, because CopyCat calls ApplyCommits instead.
type singleApplier interface {
	Apply(first uint64, changes [][]byte) []any
	copycat.CommitApplier
}

var _ interface {
	copycat.Durable
	copycat.DataOwner
	copycat.BatchApplier
	copycat.ChangeBorrower
	copycat.Digester
	copycat.StateSizer
} = (*machine)(nil)

func newMachine(r *replica, resumeAt copycat.Position, refuse func(error)) *machine {
	m := &machine{replica: r, resumeAt: resumeAt, refuse: refuse}
	m.loaded.Store(!resumeAt.IsZero())
	return m
}

// BorrowsChanges holds because only the overlay and bbolt's transaction refer to a change, and both end within ApplyCommits.
func (*machine) BorrowsChanges() {}

func (m *machine) AppliedPosition() (copycat.Position, error) { return m.resumeAt, nil }

// HasOwnData reports whether a Restore would erase data that the cluster has never had. That is not so during an import,
// because Restore then accepts only a snapshot that began with the file's content. A superseded file is kept.
func (m *machine) HasOwnData() (bool, error) {
	if m.original.Load() != nil {
		return false, nil
	}
	_, err := m.inspect()
	if errors.Is(err, copycat.ErrExistingData) {
		return true, nil
	}
	return false, err
}

func (m *machine) ApplyCommits(batch []copycat.CommitChanges) ([]any, error) {
	changes := changesOf(batch)
	err := m.ensureLoaded()
	if err == nil {
		err = m.store.applyAll(changes, m.apply)
	}
	if errors.Is(err, errOtherPrefix) {
		m.superseded.Store(true)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", m.store.path, err)
	}
	results := make([]any, len(changes))
	for i, c := range changes {
		if c.outcome == nil { // the file had it before
			continue
		}
		results[i] = c.outcome
		if errors.Is(c.outcome.rejection, ErrPanicked) { // the panic's value may have secret data
			m.logger().Warn("a change was rejected, because the Apply function has panicked", "change", c.commit.First)
		}
	}
	return results, nil
}

func (m *machine) SavePosition(p copycat.Position) error {
	if err := m.ensureLoaded(); err != nil {
		return err
	}
	return m.store.update(func(_ *overlay, stored *meta) error {
		stored.Position = p
		return nil
	})
}

// ensureLoaded makes the file an empty copy if CopyCat has found no Restore necessary, as for the first subscriber.
func (m *machine) ensureLoaded() error {
	if m.loaded.Load() {
		return nil
	}
	m.loading.Lock()
	defer m.loading.Unlock()
	if m.loaded.Load() {
		return nil
	}
	return m.restoreLocked(bytes.NewReader(nil))
}

func (m *machine) Restore(from io.Reader) error {
	m.loading.Lock()
	defer m.loading.Unlock()
	err := m.restoreLocked(from)
	if err != nil {
		m.lastFailure.Store(&err)
	}
	isRefusal := errors.Is(err, ErrFormat) || errors.Is(err, copycat.ErrExistingData) || errors.Is(err, ErrUnknownChange)
	if isRefusal || isPermanent(err) {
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
	if err := m.checkMayReplace(); err != nil {
		return err
	}
	err = m.store.replace(m.store.life, m.superseded.Load(), func(next *file) error {
		sum, err := snapshot.load(next)
		if err != nil {
			return err
		}
		return next.write((&meta{Owner: m.owner, Origin: snapshot.origin, Digest: &sum}).write)
	})
	if err != nil {
		return err
	}
	m.original.Store(nil)
	m.superseded.Store(false)
	m.loaded.Store(true)
	m.queue.clear()
	m.store.report(&keySet{all: true})
	return m.store.syncDirectory()
}

// checkMayReplace fails if the file has a write that the cluster lacks, or has stopped at a change that the program
// still does not know. A corrupt file may be replaced.
func (m *machine) checkMayReplace() error {
	if m.superseded.Load() {
		return nil
	}
	err := m.store.read(func(tx *bolt.Tx) error {
		stored, err := requireMeta(tx)
		if err != nil || stored.Unknown == nil {
			return err
		}
		if _, err := m.apply(newOverlay(tx), stored.Unknown.Data, stored.Unknown.Commit); err != nil {
			return fmt.Errorf("change %d: %w", stored.Unknown.Commit.First, err)
		}
		return nil
	})
	if errors.Is(err, ErrCorrupt) { // or it is no copy yet
		return nil
	}
	return err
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
			if err := f.prefetch(m.store.life, tx); err != nil {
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

// StateDigest returns the stored digest and the version, and reads no content.
func (m *machine) StateDigest() []byte {
	if m.options.noDigest || !m.loaded.Load() || m.mayMeetScannedDigests() {
		return nil
	}
	return m.storedDigest()
}

func (m *machine) storedDigest() (sum []byte) {
	err := m.store.read(func(tx *bolt.Tx) error {
		stored, err := metaOfWholeEntry(tx)
		if err == nil {
			sum = binary.AppendUvarint(binary.BigEndian.AppendUint64(nil, uint64(*stored.Digest)), storedVersion(tx.Cursor().Bucket()))
		}
		return err
	})
	if err != nil {
		m.logger().Warn("the copy cannot be compared with the others", "cause", err)
	}
	return sum
}

// mayMeetScannedDigests reports whether a copy of release 0.15 may run, now or after a rollback. Its digest is a hash of
// the snapshot, so equal copies would be reported as diverged.
func (m *machine) mayMeetScannedDigests() bool {
	if structure, _ := m.node.DataStructureStatus(m.id); structure.FeatureLevel >= envelopeLevel {
		return false
	}
	status := m.node.Status()
	runsOldRelease := func(n copycat.NodeStatus) bool { return n.Alive && n.FeatureLevel < envelopeLevel }
	return status.Upgrade.FinalLevel < envelopeLevel || slices.ContainsFunc(status.Nodes, runsOldRelease)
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
