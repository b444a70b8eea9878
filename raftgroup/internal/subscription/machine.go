package subscription

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// machine is the receiving end of a subscription with a state machine, in place of
// the commit channel. The goroutine of the delivery calls the user's code itself, so a
// nil needs no rendezvous: between two calls the state is exactly that of the cursor.
type machine struct {
	*link
	proposals *Proposals // sealed when the machine fails
	progress  progress

	watch  *time.Timer // of the delivery's goroutine; nil before the first call
	broken error       // its too: the state is not known, and nothing is applied any more
	torn   bool        // its too: Restore was called, and no load has succeeded since

	unpositioned bool // its too: the database had no position, and has not got the structure's state yet
	recovering   bool // its too: the host may remember a failure of the database

	writing atomic.Bool    // a snapshot that was captured
	writer  sync.WaitGroup // does that

	cluster id.Cluster
	calls   api.CallObserver // may be nil
	extensions
	batch   batch // of a handle or a BatchApplier
	size    stateSize
	resume  resumption
	digests digests
	replay  replayCheck
}

// provide is the provider of a subscription with a state machine: it is asked
// only before anything is delivered.
func (m *machine) provide() ([]byte, error) {
	base := &baseBuffer{}
	err := m.captureTo(base)
	if base.err != nil && !errors.Is(err, base.err) {
		err = errors.Join(err, fmt.Errorf("%w: Capture: %w", api.ErrStateMachine, base.err))
	}
	if err != nil {
		return nil, err
	}
	return base.taken.Bytes(), nil
}

// captureTo writes the state that the machine has before any delivery.
func (m *machine) captureTo(w io.Writer) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: Capture: panic: %v\n%s", api.ErrStateMachine, p, debug.Stack())
		}
	}()
	write, err := m.cfg.Machine.Capture()
	if err == nil && write == nil {
		err = errNoWriter
	}
	if err == nil {
		err = write(w)
	}
	if err != nil {
		return fmt.Errorf("%w: Capture: %w", api.ErrStateMachine, err)
	}
	return nil
}

// baseBuffer takes no more than a base may have, and keeps that in mind, since who
// writes may ignore an error.
type baseBuffer struct {
	taken bytes.Buffer // not embedded: its ReadFrom and WriteString know no bound
	err   error
}

// Write implements io.Writer.
func (b *baseBuffer) Write(p []byte) (int, error) {
	if b.err == nil && b.taken.Len()+len(p) > maxBase {
		b.err = fmt.Errorf("%w: more than %d bytes", api.ErrBaseTooLarge, maxBase)
	}
	if b.err != nil {
		return 0, b.err
	}
	return b.taken.Write(p)
}

// deliverToMachine has the user's state machine take what delivery has come to. False: the
// subscription ends.
func (dl *delivery) deliverToMachine(d *deliverer) bool {
	m := dl.machine
	r := d.rendezvous
	switch {
	case r == nil && m.handle != nil:
		m.addToBatch(d)
		return true
	case r == nil && m.batcher != nil:
		m.addCommit(d)
		return true
	case r == nil:
		m.apply(d)
		return true
	}
	m.applyBatch()
	going := true
	if r.make {
		m.capture(r)
	} else {
		going = dl.restore(d, r)
	}
	if !going && dl.manual {
		return false // the next poll tries again
	}
	dl.setDue(nil) // it was served, and its bytes need not stay
	close(r.done)
	return going
}

// apply hands over the payloads that are ready.
func (m *machine) apply(d *deliverer) {
	changes := d.ready
	d.ready = d.ready[:0]
	var results []any
	if m.broken == nil {
		_ = m.call("Apply", func() error { results = m.applyChanges(d.cursor.State, &d.readyFrom); return nil })
	}
	clear(changes)
	m.noteDropped(false)
	m.noteDecoded(true)
	m.publishDeadline(d.cursor.State)
	if m.broken == nil {
		m.advance(d.index(), &d.readyFrom, results)
	}
}

// caughtUp notes that all is applied up to where delivery waits.
func (m *machine) caughtUp(d *deliverer) {
	m.applyBatch()
	d.noteHandedOver()
	if d.rendezvous == nil {
		m.publishDeadline(d.cursor.State)
		m.publishSize(d)
	}
	awaitsBase := m.unpositioned && (d.cursor.State == nil || !d.cursor.State.BaseSet)
	hasState := d.rendezvous == nil && m.broken == nil && !awaitsBase
	if hasState && !m.resume.covers(d.index()+1, position.CallTimer) {
		index := d.index()
		if index > 0 && d.cursor.State.Deleted {
			index-- // a read whose index covers the deletion must fail, when delivery ends
		}
		m.advance(index, nil, nil)
		if session := m.session.Load(); session != 0 && index >= session && !m.torn {
			m.probeDigest(d.cursor.State)
			m.noteReplayEnded()
		}
	}
}

// call runs the user's code, and says of an error where it came from. A panic in it, or
// the end of the goroutine, leaves a state that nobody knows: no more is applied, and the
// subscription ends.
func (m *machine) call(what string, f func() error) (err error) {
	m.startWatch()
	returned := false
	defer func() {
		m.watch.Stop()
		m.obstacles.consumerResumed()
		if returned && err == nil && what == "Restore" {
			m.obstacles.provider.Store(nil)
		}
		if returned {
			return
		}
		why := errors.New("it ended its goroutine (runtime.Goexit)")
		if p := recover(); p != nil {
			why = m.explainPanic(p)
		}
		err = fmt.Errorf("structure %s: %w: %s: %w", m.cfg.Structure, api.ErrStateMachine, what, why)
		m.noteDatabaseFailure(err)
		m.fail(err, debug.Stack())
	}()
	if m.calls != nil {
		m.calls.Calling(m.progress.reached.position())
	}
	err = f()
	returned = true
	if m.calls != nil {
		m.calls.Returned()
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", api.ErrStateMachine, what, err)
	}
	return nil
}

// startWatch has a warning given if the user's code does not return for long.
func (m *machine) startWatch() {
	if m.watch == nil {
		m.watch = time.AfterFunc(m.cfg.SlowConsumerAfter, m.reportSlow)
		return
	}
	m.watch.Reset(m.cfg.SlowConsumerAfter)
}

// noteProgress restarts the watch within a call that is not stalled.
func (m *machine) noteProgress() {
	m.startWatch()
	m.obstacles.consumerResumed()
}

func (m *machine) reportSlow() {
	err := fmt.Errorf("structure %s: %w for %s: the state machine has not returned, or Channels.Applied is overdue", m.cfg.Structure, api.ErrSlowConsumer, m.cfg.SlowConsumerAfter)
	if m.progress.count.Load() > 0 {
		err = fmt.Errorf("%w; %w", err, fault.ErrCallerWaits)
	}
	m.report(err)
}

// fail unsubscribes: what was sent is settled, as long as this goroutine lives, and not applied.
func (m *machine) fail(err error, stack []byte) {
	if !m.mayBeClosed() {
		m.owner.NoteBroken(m.forStatus(err)) // first: who hears of it may subscribe again at once
	}
	m.broken = err
	m.obstacles.failedMake.Store(NeverMakes)
	if stack != nil {
		err = fmt.Errorf("%w\n%s", err, stack)
	}
	m.announceEnd(err, m.progress.reached.position())
	m.progress.stopped.raise(err)
	m.progress.end(m.broken)
	m.errs.end(err)
	m.proposals.seal()
}

// capture takes hold of the state and has it written beside what goes on. One that
// fails harms nothing: the next subscription is asked.
func (m *machine) capture(r *rendezvous) {
	if m.proxy {
		return // it has no state, but the stored log of an early release may ask it
	}
	if r.invitation != nil && !m.acceptInvitation(r) {
		return
	}
	if m.broken != nil || m.writing.Load() {
		m.obstacles.skippedMake.Store(r.state.Index)
		return // the one before is being written still
	}
	if m.isIncomplete() {
		m.decline(r.state.Index)
		return
	}
	m.obstacles.capturing.Store(true)
	defer m.obstacles.capturing.Store(false)
	var write func(io.Writer) error
	err := m.call("Capture", func() (err error) {
		if write, err = m.cfg.Machine.Capture(); err == nil && write == nil {
			err = errNoWriter
		}
		return err
	})
	if err != nil {
		if m.broken == nil {
			snapshots{m.link}.failMake(r, err)
		}
		return
	}
	m.writing.Store(true)
	m.goWrite(func() {
		defer m.writing.Store(false)
		err := errWriteEnded // unless it returns
		defer func() {
			if err != nil && m.env.Ctx.Err() == nil {
				snapshots{m.link}.failMake(r, err)
			}
		}()
		if err = m.write(r, write); err == nil {
			m.obstacles.provider.Store(nil)
		}
	})
}

// goWrite runs the writer of a snapshot. A simulation has only one thread.
func (m *machine) goWrite(write func()) {
	if m.manual {
		write()
		return
	}
	m.writer.Go(write)
}

var (
	errNoWriter   = errors.New("it returned neither a function nor an error")
	errWriteEnded = fmt.Errorf("%w: writing a snapshot: it ended its goroutine (runtime.Goexit)", api.ErrStateMachine)
)

// write stores a snapshot that was captured, and has it announced.
func (m *machine) write(r *rendezvous, write func(io.Writer) error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: writing a snapshot: panic: %v\n%s", api.ErrStateMachine, p, debug.Stack())
		}
	}()
	g := m.source()
	if g == nil { // the replica was removed; the state machine lets go of what it holds all the same
		return errors.Join(api.ErrUnknownGroup, write(noWriter{}))
	}
	called := false
	err = snapshots{m.link}.storeSnapshot(g, r, func(w io.Writer) error {
		called = true
		if err := write(w); err != nil {
			return fmt.Errorf("%w: writing a snapshot: %w", api.ErrStateMachine, err)
		}
		return nil
	}, true)
	if !called {
		_ = write(noWriter{})
	}
	if err != nil {
		return fmt.Errorf("group %s: %w", g.Key(), err)
	}
	return nil
}

// noWriter is for what nobody keeps.
type noWriter struct{}

// Write implements io.Writer.
func (noWriter) Write([]byte) (int, error) { return 0, api.ErrUnknownGroup }

// restore has the state replaced. What fails is tried again, from the newest snapshot
// by then: a state machine that went on with the state that it has would be wrong. A
// subscription that is to end waits for a file, and not for a state machine that takes none.
// False: the host shuts down.
func (dl *delivery) restore(d *deliverer, r *rendezvous) bool {
	m := dl.machine
	was := m.progress.applied.Swap(0) // nothing that was applied is there until this has succeeded
	err := m.load(r, dl.deliveredIndex.Load())
	for err != nil && m.broken == nil {
		if isClosed(dl.stop) {
			return false
		}
		if r.failed = dl.endOnKeyError(err); r.failed {
			return true
		}
		dl.report(fmt.Errorf("structure %s: load a snapshot, will try again: %w", dl.cfg.Structure, err))
		if dl.expectsNoReplica() || dl.leaving() && errors.Is(err, api.ErrStateMachine) {
			r.failed = true
			if owed := dl.owed.Load(); was < owed && d.index() >= owed { // else end says it
				dl.errs.end(fmt.Errorf("structure %s: %w: the state could not be restored", dl.cfg.Structure, api.ErrUndelivered))
			}
			return true
		}
		if dl.manual || !dl.pause(baseRetry) {
			return false
		}
		err = m.load(r, dl.deliveredIndex.Load())
	}
	m.torn = false
	return true
}

// load has the state replaced by what r offers. If another replica has come since that was due, whose
// snapshot is older than the state, the state stays; unless it is torn, and has to be made anew from whatever there is.
func (m *machine) load(r *rendezvous, delivered uint64) error {
	switch {
	case m.broken != nil:
		return nil
	case !r.newest:
		return m.loadBase(r.bytes, r.state)
	}
	g := m.source()
	if g == nil {
		return api.ErrUnknownGroup
	}
	if !m.torn && g.SnapshotIndex() < delivered {
		r.rewind = nil
		return nil
	}
	at, err := g.OpenSnapshot()
	if err != nil {
		return err
	}
	if at.Reader == nil {
		base, behind, err := snapshots{m.link}.findBase(g, at.State)
		if err != nil {
			return err
		}
		r.rewind = behind
		return m.loadBase(base, behind)
	}
	r.rewind = at.State
	defer snapshots{m.link}.closeReader(at.Reader)
	if m.proxy { // it has no state, and the cursor needs only the file's head
		m.jumped(at.State)
		return nil
	}
	at.Reader.BypassCache()
	plain, size, err := snapshots{m.link}.plaintext(at)
	if err != nil {
		return failLoad(g, at, err)
	}
	from := &watchedReader{from: plain, size: size}
	m.reach(at.State)
	err = m.replaceState(snapshotReader{from, at.State.Commits}, from)
	if err == nil && from.err == nil {
		_, _ = io.Copy(io.Discard, from) // its end is where the whole file has been checked
	}
	if from.err == nil {
		if err == nil {
			m.jumped(at.State)
		}
		return err
	}
	return failLoad(g, at, from.err)
}

// loadBase restores the base. at is the state after the base's entry.
func (m *machine) loadBase(base []byte, at *grouplog.State) error {
	m.reach(at)
	from := &watchedReader{from: bytes.NewReader(base), size: int64(len(base))}
	if err := m.replaceState(from, from); err != nil {
		return err
	}
	m.beginHistory(at)
	if len(base) > 0 { // without a position, this data could be taken for the subscriber's own
		m.savePosition(at)
	}
	return nil
}

// replaceState calls Restore with from, which reads through watched.
func (m *machine) replaceState(from io.Reader, watched *watchedReader) error {
	m.torn, m.unpositioned, m.resume.skipping = true, false, false
	m.progress.partial.Store(m.durable != nil)
	watched.restoring.Store(m)
	err := m.call("Restore", func() error {
		defer watched.restoring.Store(nil)
		return m.cfg.Machine.Restore(from)
	})
	if err != nil {
		if m.broken == nil {
			m.noteDatabaseFailure(fmt.Errorf("structure %s: %w", m.cfg.Structure, err))
		}
		m.obstacles.failedRestores.Add(1)
		m.obstacles.failedLoad.Store(&err)
		return err
	}
	m.obstacles.failedRestores.Store(0)
	m.obstacles.failedLoad.Store(nil)
	m.noteDropped(true)
	m.noteDecoded(false)
	return nil
}
