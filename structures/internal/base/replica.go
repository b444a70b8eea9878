package base

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/structures"
)

// Machine is a structure's deterministic state, whose commands have results of type R. It needs no lock
// of its own. It may also implement copycat.TimerHandler, copycat.SessionObserver and copycat.EpochObserver.
type Machine[R any] interface {
	// Apply executes one protobuf command, whose number is c.First. It must skip a malformed command.
	// The bytes are the log's: it must neither keep nor change them.
	Apply(c copycat.Commit, command []byte) R
	state
}

// state is the part of a Machine that does not depend on its results.
type state interface {
	// Capture returns a function that writes the present state while Apply continues.
	Capture() func(*Writer)
	// Restore builds a new state from all records, while readers still use the old one. The returned
	// function installs it, and is called only if the snapshot is complete.
	Restore(*Reader) (install func(), err error)
	// Digest summarizes the state.
	Digest() Digest
}

// Replica guards a Machine and adapts it to CopyCat. Tests can drive one without a cluster.
type Replica struct {
	apply    func(copycat.Commit, [][]byte) []any // applyCommit for the machine's result type
	format   Format
	timers   copycat.TimerHandler    // the machine, or nil
	sessions copycat.SessionObserver // the machine, or nil
	done     chan struct{}
	sub      sessionSubscription // nil outside a Handle

	sessionUsers atomic.Int64 // see Handle.Session
	supervision  latch        // of Handle.supervise

	cloning sync.Mutex // see Clone

	mu      iolock.RWMutex
	machine state
	version byte // the newest format version that the state was built from, and so that of its snapshots
	surplus surplus
	changed Signal
	err     error // why the replica has stopped
}

var _ ability.ReadyMade = (*Replica)(nil)

// NewReplica wraps an empty machine.
func NewReplica[R any](f Format, m Machine[R]) *Replica {
	r := newReplica(f, m)
	r.apply = func(c copycat.Commit, changes [][]byte) []any { return applyCommit(r, m, c, changes) }
	return r
}

func newReplica(f Format, m state) *Replica {
	r := &Replica{format: f, machine: m, version: f.Version, done: make(chan struct{})}
	r.timers, _ = m.(copycat.TimerHandler)
	r.sessions, _ = m.(copycat.SessionObserver)
	if t, ok := m.(Trimmer); ok {
		r.surplus = surplus{machine: t, found: make(chan struct{}, 1), trimmer: &r.supervision}
	}
	return r
}

// ChecksSnapshotKind implements ability.KindChecker.
func (r *Replica) ChecksSnapshotKind() {}

// ReadyMadeKind is stored unencrypted beside the key of an encrypted structure.
func (r *Replica) ReadyMadeKind() string { return r.format.Kind.String() }

// View calls read while the state cannot change. Calls may overlap. read must not block or run user code.
func (r *Replica) View(read func()) error { return r.ViewContext(context.Background(), read) }

// ViewContext is View for a program's read. It returns the error of ctx if that ends while it waits for a long change.
func (r *Replica) ViewContext(ctx context.Context, read func()) error {
	if err := r.mu.RLock(ctx); err != nil {
		return err
	}
	defer r.mu.RUnlock()
	if r.err == nil {
		read()
	}
	return r.err
}

// Clone is ViewContext for a read that clones a Tree. A clone writes fields that only changes and other clones use,
// so it may run beside other reads, but not beside another clone.
func (r *Replica) Clone(ctx context.Context, clone func()) error {
	return r.ViewContext(ctx, func() {
		r.cloning.Lock()
		defer r.cloning.Unlock()
		clone()
	})
}

// Exclusive is View without overlap.
func (r *Replica) Exclusive(read func()) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil {
		read()
	}
	return r.err
}

// Watch is View, and also returns a channel that closes when the state next changes or the replica stops.
func (r *Replica) Watch(read func()) (changed <-chan struct{}, err error) {
	err = r.View(func() {
		read()
		changed = r.changed.Next()
	})
	return changed, err
}

// Wait calls ready as View does, now and after changes, until it returns true. It may miss brief states.
func (r *Replica) Wait(ctx context.Context, ready func() bool) error {
	ctx, stop := r.Guard(ctx)
	defer stop()
	for {
		var ok bool
		changed, err := r.Watch(func() { ok = ready() })
		if ok || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Guard must precede every select that waits for other nodes. Under copycat.RequireQuorum, the result ends when
// the quorum is lost, and its Err is copycat.ErrNoQuorum. Wait and the methods of Handle do this themselves.
func (r *Replica) Guard(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	if r.sub == nil {
		return ctx, func() {}
	}
	return r.sub.QuorumContext(ctx)
}

// Done closes when the replica has stopped.
func (r *Replica) Done() <-chan struct{} { return r.done }

// Err returns why the replica has stopped, or nil. It does not wait for a running change.
func (r *Replica) Err() error {
	select {
	case <-r.done:
		return r.err // which no longer changes
	default:
		return nil
	}
}

// update runs change and wakes the waiters, unless the replica has stopped. An error stops it.
func (r *Replica) update(change func() error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err != nil {
		return
	}
	r.err = copycat.ErrStateMachine // stays if change panics, so that nobody reads a torn state
	defer func() {
		if r.err != nil {
			close(r.done)
			r.supervision.fire()
		}
		r.changed.Notify()
	}()
	r.err = change()
}

func (r *Replica) stop(cause error) { r.update(func() error { return cause }) }

// Apply implements copycat.StateMachine. A subscription calls ApplyCommit instead.
func (r *Replica) Apply(first uint64, changes [][]byte) []any {
	return r.ApplyCommit(copycat.Commit{First: first}, changes)
}

// ApplyCommit implements copycat.CommitApplier. A result is an *R, or nil for a command that was not applied.
func (r *Replica) ApplyCommit(c copycat.Commit, changes [][]byte) []any {
	return r.apply(c, changes)
}

func applyCommit[R any](r *Replica, m Machine[R], c copycat.Commit, changes [][]byte) []any {
	results, values := make([]any, len(changes)), make([]R, len(changes)) // an R in an interface would be allocated
	c = renumber(c)
	r.update(func() error {
		for i, change := range changes {
			version, command, err := r.format.open(change)
			if err == nil {
				r.version = max(r.version, version)
				values[i] = applyVersion(m, version, c, command)
				results[i] = &values[i]
			} else if errors.Is(err, structures.ErrNewerVersion) {
				return err
			}
			c.First++
		}
		r.surplus.observe(c.Time)
		return nil
	})
	return results
}

func applyVersion[R any](m Machine[R], version byte, c copycat.Commit, command []byte) R {
	if version >= V4 {
		if large, ok := m.(LargeApplier[R]); ok {
			return large.ApplyLarge(c, command)
		}
	}
	return m.Apply(c, command)
}

// Capture implements copycat.StateMachine.
func (r *Replica) Capture() (func(io.Writer) error, error) {
	var records func(*Writer)
	format := r.format
	if err := r.Exclusive(func() { records, format.Version = r.machine.Capture(), r.version }); err != nil {
		return nil, err
	}
	return func(to io.Writer) error { return writeSnapshot(to, format, records) }, nil
}

// Restore implements copycat.StateMachine.
func (r *Replica) Restore(from io.Reader) error {
	records, err := openSnapshot(from, r.format)
	if errors.Is(err, structures.ErrWrongKind) || errors.Is(err, structures.ErrNewerVersion) {
		r.stop(err)
		return nil // an error would make CopyCat retry
	}
	if err != nil {
		return err
	}
	install, err := r.machine.Restore(records)
	if err != nil {
		return err
	}
	if err := records.finish(); err != nil {
		return err
	}
	r.update(func() error {
		install()
		r.version = records.version
		r.surplus.observe(time.Time{})
		return nil
	})
	return nil
}

// StateDigest implements copycat.Digester.
func (r *Replica) StateDigest() []byte {
	var d Digest
	if r.Exclusive(func() { d = r.machine.Digest() }) != nil {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, uint64(d))
}

// NextDeadline implements copycat.TimerHandler.
func (r *Replica) NextDeadline() time.Time { return r.nextDeadline(context.Background()) }

// nextDeadline is also zero if ctx ends first.
func (r *Replica) nextDeadline(ctx context.Context) (deadline time.Time) {
	if r.timers != nil {
		_ = r.ViewContext(ctx, func() { deadline = r.timers.NextDeadline() }) // a stopped replica has none
	}
	return deadline
}

// OnTimer implements copycat.TimerHandler.
func (r *Replica) OnTimer(c copycat.Commit) {
	if r.timers != nil {
		r.update(func() error { r.timers.OnTimer(renumber(c)); r.surplus.observe(c.Time); return nil })
	}
}

// BorrowsChanges tells the engine that it need not copy the commands.
func (*Replica) BorrowsChanges() {}

// HidesOpenSessions tells the engine that no read shows a session before it has proposed something. Session
// then need not wait for a read delay.
func (*Replica) HidesOpenSessions() {}

// OnSession implements copycat.SessionObserver.
func (r *Replica) OnSession(c copycat.Commit, change copycat.SessionChange) {
	r.update(func() error {
		if r.sessions != nil {
			r.sessions.OnSession(renumber(c), change)
		}
		r.surplus.observe(c.Time)
		return nil
	})
}

// renumber makes c.First the number that never repeats, which machines use for tokens and IDs.
func renumber(c copycat.Commit) copycat.Commit {
	c.First, c.Epoch.First = c.Serial(), c.Epoch.Floor
	return c
}

// OnEpoch implements copycat.EpochObserver, for every kind.
func (r *Replica) OnEpoch(c copycat.Commit) {
	r.update(func() error {
		r.version = max(r.version, V2)
		if m, ok := r.machine.(copycat.EpochObserver); ok {
			m.OnEpoch(renumber(c))
		}
		return nil
	})
}
