package queue

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

// turnPatience is how long a share is left to a handle whose turn it is, and so the delay that a dead
// or cut-off waiter causes, once. It is also the pause after a failed announcement.
const turnPatience = time.Second

// turns keeps a handle's place in one line, and admits its takes or its puts when their turn has come.
type turns struct {
	handle      *base.Handle[result]
	line        *line        // guarded by handle
	available   func() share // likewise
	join, leave queuepb.Command_Op
	gate        *base.Gate

	session atomic.Uint64 // the handle's latest; zero until it can be in the line
	callers atomic.Int64  // calls in progress
	blocked atomic.Bool   // the first of them waits
	bytes   atomic.Int64  // that it wants to put
	wake    base.Wakeup   // tells run that one of these has changed

	// Only the call at the front of the gate uses these.
	awaited ticket // the handle to which a share is being left
	since   time.Time

	started sync.Once
	stop    context.CancelFunc // nil unless run has started
	stopped chan struct{}
}

// newTurns prepares a goroutine that starts when it is first needed, and ends with the handle or with close.
func newTurns(h *base.Handle[result], l *line, available func() share, join, leave queuepb.Command_Op) *turns {
	return &turns{handle: h, line: l, available: available, join: join, leave: leave, gate: base.NewGate(h.Replica), wake: base.NewWakeup()}
}

func (t *turns) close() {
	if t.started.Do(func() {}); t.stop != nil {
		t.stop()
		<-t.stopped
	}
}

func (t *turns) notify() {
	t.started.Do(func() {
		var ctx context.Context
		ctx, t.stop = context.WithCancel(context.Background())
		t.stopped = make(chan struct{})
		go t.run(ctx)
	})
	t.wake.Notify()
}

// begin and end enclose a call that may wait.
func (t *turns) begin() { t.callers.Add(1) }

func (t *turns) end() {
	if t.callers.Add(-1) == 0 && t.session.Load() != 0 {
		t.notify()
	}
}

// admits is the gate's condition: whether the handle may have this many calls pending, which need a share together.
func (t *turns) admits(calls int, needed share) bool {
	available := t.available()
	owed, first := t.line.ahead(copycat.SessionID(t.session.Load()), calls, available)
	ok := available.covers(needed.plus(owed))
	if !ok && available.covers(needed) {
		if t.awaited != first {
			t.awaited, t.since = first, time.Now()
			time.AfterFunc(turnPatience, t.gate.Recheck)
		}
		ok = time.Since(t.since) >= turnPatience
	}
	if t.blocked.Store(!ok); !ok {
		t.notify()
	}
	return ok
}

// run joins the line when a call has to wait. It leaves only when the handle's turn comes and no call is
// left, so a caller that polls with short timeouts keeps its position and writes nothing.
func (t *turns) run(ctx context.Context) {
	defer close(t.stopped)
	for {
		var op queuepb.Command_Op
		var listed bool
		changed, err := t.handle.Watch(func() { op, listed = t.next() })
		if err != nil {
			return
		}
		var pause <-chan time.Time
		wake := t.wake
		if op != queuepb.Command_UNKNOWN {
			if t.announce(ctx, op) == nil {
				continue
			}
			pause, changed, wake = time.After(turnPatience), nil, nil
		} else if !listed {
			changed = nil
		}
		select {
		case <-changed:
		case <-wake:
		case <-pause:
		case <-t.handle.Done():
		case <-ctx.Done():
			return
		}
	}
}

// next returns the command that the handle owes the line, if any, and whether it is in the line.
func (t *turns) next() (op queuepb.Command_Op, listed bool) {
	session, calling := copycat.SessionID(t.session.Load()), t.callers.Load() > 0
	listed = t.line.waits(session)
	available := t.available()
	owed, _ := t.line.ahead(session, 1, available)
	switch {
	case calling && !listed && t.blocked.Load():
		op = t.join
	case !calling && listed && available.covers(owed.plus(share{1, t.bytes.Load()})):
		op = t.leave
	}
	return op, listed
}

func (t *turns) announce(ctx context.Context, op queuepb.Command_Op) error {
	session, err := t.handle.Session(ctx)
	if err != nil {
		return err
	}
	t.handle.ReleaseSession() // a place in the line is not exclusive
	t.session.Store(uint64(session.ID()))
	_, err = t.handle.Propose(ctx, &queuepb.Command{Op: op, ValueBytes: uint32(t.bytes.Load())})
	return err
}
