package channels

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/sys/wakeup"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// commitBuffer is the most changes that are unconfirmed at one time. The engine bounds the bytes of a batch.
	commitBuffer = 256
	// snapshotPiece is how much of a snapshot is written or read between two chances to stop.
	snapshotPiece = 1 << 20
)

// ErrSurplusApplied is copycat.ErrSurplusApplied.
var ErrSurplusApplied = errors.New("nothing to confirm: call Applied once for each receive from the commit channel")

var (
	errNotLoaded  = errors.New("a nil was confirmed without a call of Snapshot, so the nil is sent again")
	errIncomplete = errors.New("the subscription has ended before all changes were confirmed")
)

// Copy is the state machine that stands for the program's copy. It is safe for concurrent use.
type Copy struct {
	provider api.Provider
	commits  chan []byte
	reached  chan struct{} // capacity 1: confirmed has reached awaited

	running context.Context // ends when no delivery may wait any more
	stop    context.CancelFunc
	unused  context.Context // ends with the first delivery
	use     context.CancelFunc

	providing  atomic.Bool // the provider runs
	incomplete atomic.Bool // a delivery was interrupted

	mu          sync.Mutex // held for each send on commits, so that its length tells what was received
	sent        int64
	confirmed   int64
	inOrder     int64 // confirmed, when all that was received last was; workers may confirm in any order
	awaited     int64
	snapshot    []byte
	snapshotDue bool // a nil was sent, and Snapshot was not called for it
}

// NewCopy returns a Copy that has delivered nothing. provider may be nil.
func NewCopy(provider api.Provider) *Copy {
	c := &Copy{provider: provider, commits: make(chan []byte, commitBuffer), reached: make(chan struct{}, 1)}
	c.running, c.stop = context.WithCancel(context.Background())
	c.unused, c.use = context.WithCancel(context.Background())
	return c
}

// Machine returns the state machine to subscribe with.
func (c *Copy) Machine() api.StateMachine {
	if c.provider == nil {
		return noCopy{}
	}
	return c
}

// Apply implements api.StateMachine.
func (c *Copy) Apply(_ uint64, changes [][]byte) []any {
	for batch := range slices.Chunk(changes, commitBuffer) {
		c.awaitConfirmed(c.send(func() { c.sendChangesLocked(batch) }))
	}
	return nil
}

// ApplyBatch implements ability.ChannelHandle. Only a single entry can exceed commitBuffer.
func (c *Copy) ApplyBatch(changes [][]byte, ends []int, progress func(confirmed int)) {
	if len(changes) > commitBuffer {
		c.Apply(0, changes)
		return
	}
	var before int64
	last := c.send(func() {
		before = c.sent
		c.sendChangesLocked(changes)
	})
	for confirmed := before; ; {
		next, _ := slices.BinarySearch(ends, int(confirmed-before)+1)
		var inOrder int64
		if confirmed, inOrder = c.awaitConfirmed(min(before+int64(ends[next]), last)); confirmed == last || c.incomplete.Load() {
			return
		}
		progress(int(inOrder - before))
	}
}

func (c *Copy) sendChangesLocked(changes [][]byte) {
	for _, change := range changes {
		if change == nil {
			change = []byte{} // a nil would mean "load"
		}
		c.sendLocked(change)
	}
}

// Restore implements api.StateMachine. The nil follows only when the whole snapshot is read and verified.
func (c *Copy) Restore(from io.Reader) error {
	snapshot, err := c.readSnapshot(from)
	if err != nil {
		return err
	}
	c.awaitConfirmed(c.send(func() {
		c.snapshot, c.snapshotDue = snapshot, true
		c.sendLocked(nil)
	}))
	if c.incomplete.Load() {
		return errIncomplete // the snapshot stays for a reader that still finds the nil
	}
	if _, err := c.Snapshot(); err == nil {
		return errNotLoaded
	}
	return nil
}

// readSnapshot reads to the end, into one allocation.
func (c *Copy) readSnapshot(from io.Reader) ([]byte, error) {
	var size int64
	if sized, ok := from.(ability.SizedReader); ok {
		size = sized.Size()
	}
	snapshot := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	_, err := snapshot.ReadFrom(stoppableReader{c.running, from})
	return snapshot.Bytes(), err
}

// send calls fill, unless the subscription is ending, and returns how much was sent in all. The channel is empty before,
// so fill does not block.
func (c *Copy) send(fill func()) (sent int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sent == 0 {
		c.use()
	}
	if c.running.Err() == nil {
		fill()
	} else {
		c.incomplete.Store(true)
	}
	return c.sent
}

// awaitConfirmed waits until so many receives are confirmed in all, or else marks the copy as incomplete.
// It returns the fields of the same names.
func (c *Copy) awaitConfirmed(count int64) (confirmed, inOrder int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.awaited = count; c.confirmed < count && !c.incomplete.Load(); c.mu.Lock() {
		c.mu.Unlock()
		select {
		case <-c.reached:
		case <-c.running.Done():
			c.incomplete.Store(true)
		}
	}
	return c.confirmed, c.inOrder
}

func (c *Copy) sendLocked(commit []byte) {
	c.sent++
	c.commits <- commit
}

func (c *Copy) receivedLocked() int64 { return c.sent - int64(len(c.commits)) }

// confirm counts one receive as applied, and reports whether there was one to confirm.
func (c *Copy) confirm() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	received := c.receivedLocked()
	if c.confirmed == received {
		return false
	}
	if c.confirmed++; c.confirmed == received {
		c.inOrder = c.confirmed
	}
	if c.confirmed == c.awaited {
		wakeup.Send(c.reached)
	}
	return true
}

// Commits implements copycat.Channels.Commits.
func (c *Copy) Commits() <-chan []byte { return c.commits }

// Snapshot implements copycat.Channels.Snapshot.
func (c *Copy) Snapshot() ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.snapshotDue || c.receivedLocked() < c.sent {
		return nil, api.ErrNoSnapshotDue
	}
	snapshot := c.snapshot
	c.snapshot, c.snapshotDue = nil, false
	return snapshot, nil
}

// Capture implements api.StateMachine.
func (c *Copy) Capture() (func(io.Writer) error, error) {
	if c.running.Err() != nil {
		return nil, errIncomplete
	}
	snapshot, err := c.provide()
	if err != nil {
		return nil, providerError{fmt.Errorf("%w: %w", api.ErrProvider, err)}
	}
	checksum := crc32.ChecksumIEEE(snapshot)
	return func(w io.Writer) error { return writeUnchanged(w, snapshot, checksum) }, nil
}

// writeUnchanged fails if the program has changed the provider's bytes, which would corrupt everybody's state.
// Copying them instead would pause the reader for longer than the checksum does, and double the memory.
func writeUnchanged(w io.Writer, snapshot []byte, checksum uint32) error {
	var stable []byte
	var written uint32
	for piece := range slices.Chunk(snapshot, snapshotPiece) {
		stable = append(stable[:0], piece...)
		written = crc32.Update(written, crc32.IEEETable, stable)
		if _, err := w.Write(stable); err != nil {
			return err
		}
	}
	if written != checksum {
		return providerError{fmt.Errorf("%w: its bytes changed while they were written: return a copy", api.ErrProvider)}
	}
	return nil
}

// provide turns a panic into an error. The provider only reads the copy, so the subscription can continue.
func (c *Copy) provide() (snapshot []byte, err error) {
	c.providing.Store(true)
	defer c.providing.Store(false)
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return c.provider()
}

// providerError marks the provider's own error inside the engine's.
type providerError struct{ error }

func (e providerError) Unwrap() error { return e.error }

// Progress counts the changes and nils of a commit channel.
type Progress struct{ Sent, Received, Confirmed int64 }

// Progress says how far the program is.
func (c *Copy) Progress() Progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Progress{Sent: c.sent, Received: c.receivedLocked(), Confirmed: c.confirmed}
}

// Backlog implements ability.ChannelHandle.
func (c *Copy) Backlog() int {
	p := c.Progress()
	unread, unconfirmed := p.Sent-p.Received, p.Sent-p.Confirmed
	return int(unread + unconfirmed)
}

// Abandon ends a subscription of c without waiting for the program.
func (c *Copy) Abandon(sub *raftgroup.Subscription) {
	sub.Abandon()
	c.stop()
}

// close closes the commit channel. What is in there stays, since taking it out beside the reader would leave gaps.
func (c *Copy) close() {
	c.stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.commits)
}

// stoppableReader keeps a large snapshot from delaying a shutdown.
type stoppableReader struct {
	ctx  context.Context
	from io.Reader
}

// Read implements io.Reader.
func (r stoppableReader) Read(p []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, errIncomplete
	}
	return r.from.Read(p[:min(len(p), snapshotPiece)])
}

// noCopy is the state machine of a subscriber without a provider.
type noCopy struct{}

var (
	_ ability.Proxy         = noCopy{}
	_ ability.Borrower      = noCopy{}
	_ ability.ChannelHandle = noCopy{}
	_ ability.ChannelHandle = (*Copy)(nil)
)

// ApplyBatch implements ability.ChannelHandle.
func (noCopy) ApplyBatch([][]byte, []int, func(int)) {}

// Backlog implements ability.ChannelHandle.
func (noCopy) Backlog() int { return 0 }

// ActsForAnotherProcess marks the session as one without state, which produces and loads no snapshots.
func (noCopy) ActsForAnotherProcess() {}

// BorrowsChanges saves the engine a copy of each change.
func (noCopy) BorrowsChanges() {}

// Apply implements api.StateMachine.
func (noCopy) Apply(uint64, [][]byte) []any { return nil }

// Restore implements api.StateMachine.
func (noCopy) Restore(io.Reader) error { return nil }

// Capture is called only for the base of a new structure, which is then empty.
func (noCopy) Capture() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}
