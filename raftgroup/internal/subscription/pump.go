package subscription

import (
	"context"
	"runtime"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// pump is the only receiver of a propose channel, with or without a handle. It proposes or reports each change.
//
// The channel has no buffer. A change in a buffer could be overwritten before it is copied, and would be lost
// silently once the pump has ended.
type pump struct {
	*Proposals
	changes chan []byte
	flushes chan chan<- struct{} // see flush
	ended   <-chan struct{}      // closed: the program can know that the subscription has ended
	backlog func() int           // falls as the program's loop works off its commits
	guard   overwriteGuard

	stopping chan struct{} // closed by halt
	stopped  chan struct{} // closed: no change is proposed any more
	late     lateSends

	// Owned by run.
	copies    chunk
	hasWarned bool // of an overwritten change
}

func newPump(ps *Proposals, ended <-chan struct{}, backlog func() int) *pump {
	return &pump{
		Proposals: ps, ended: ended, backlog: backlog,
		changes: make(chan []byte), flushes: make(chan chan<- struct{}),
		stopping: make(chan struct{}), stopped: make(chan struct{}),
	}
}

// run returns when the program has closed the channel, or at halt.
func (p *pump) run() {
	p.late.isOver = !p.serve()
	close(p.stopped)
}

// serve passes changes on until halt, and reports whether the channel is still open. It parks once for every
// two changes of a busy sender, so its select has no third case: halt wakes it with a flush.
func (p *pump) serve() (open bool) {
	for open = true; open && !isClosed(p.stopping); {
		select {
		case change, ok := <-p.changes:
			open = p.pass(change, ok) && p.passWaiting()
		case flushed := <-p.flushes:
			open = p.passWaiting() // sees a close that came before the flush
			close(flushed)
		}
	}
	return open
}

// passWaiting passes on one change if its sender waits, which costs less than the select in serve.
func (p *pump) passWaiting() (open bool) {
	select {
	case change, ok := <-p.changes:
		return p.pass(change, ok)
	default:
		return true
	}
}

// pass acts on one receive from the channel, and returns open.
func (p *pump) pass(change []byte, open bool) bool {
	if !open {
		p.seal()
		return false
	}
	proposal, err := p.take(change)
	if err == nil {
		err = p.propose(proposal)
	}
	if err != nil {
		p.refuse(proposal, err)
		p.windowBytes.awaitRoom(p.stopping) // unread errors fill the window, which bounds them
		// A program that sends again at each error would keep the CPU for 10 ms, because goroutines that wake each
		// other share a time slice. Thousands of those would delay their own end by a minute.
		runtime.Gosched()
	}
	return true
}

// take checks a change that was just received, and copies it.
func (p *pump) take(change []byte) (grouplog.Proposal, error) {
	if err := p.checkProposal(change); err != nil {
		return grouplog.Proposal{Payload: change}, err
	}
	proposal, err := p.guard.watch(change, p.copies.clone(change))
	if err == nil {
		return proposal, nil
	}
	if !p.hasWarned { // the program may not read its errors
		p.hasWarned = true
		p.env.Logger.Error("the propose channel refuses all further changes", "structure", p.cfg.Structure.String(), "error", err)
	}
	return proposal, neverCommitted(err)
}

// propose puts a proposal into the inbox when the window has room for it.
func (p *pump) propose(proposal grouplog.Proposal) error {
	cost := proposal.Cost()
	hasRoom := p.windowBytes.tryAcquire(cost) || p.windowBytes.acquire(cost, p.proposalsEnded, p.stopping)
	if !hasRoom || !p.enqueue(proposal) {
		return neverCommitted(p.whyRefused())
	}
	return nil
}

// refuse reports a proposal that never left. Its error holds room in the window until it is read.
func (p *pump) refuse(proposal grouplog.Proposal, err error) {
	p.guard.release(proposal.Serial)
	p.windowBytes.acquireNow(proposal.Cost())
	p.reportUncommitted(proposal, err)
}

// flush waits until each change whose send has returned is in the inbox or reported, or until ctx ends.
func (p *pump) flush(ctx context.Context) {
	flushed := make(chan struct{})
	select {
	case p.flushes <- flushed:
		select {
		case <-flushed:
		case <-ctx.Done():
		}
	case <-p.stopped:
	case <-ctx.Done():
	}
}

// halt returns when the pump proposes nothing any more, and has ceased to wait in a receive. It is called once.
func (p *pump) halt() {
	close(p.stopping)
	p.flush(context.Background())
	<-p.stopped
	p.linger()
}

const (
	// maxChunk is the most memory that the copies of small changes share, and so the most that an idle pump keeps.
	maxChunk = 8 << 10
	// maxChunkedChange is the size up to which a change shares its memory.
	maxChunkedChange = maxChunk / 8
)

// chunk saves an allocation for each small change. It grows with use, since most subscriptions propose little.
type chunk struct {
	free []byte
	size int
}

// clone is bytes.Clone for a change that is not nil.
func (c *chunk) clone(change []byte) []byte {
	n := len(change)
	if n == 0 || n > maxChunkedChange {
		return append([]byte{}, change...)
	}
	if n > len(c.free) {
		c.size = min(max(2*c.size, n), maxChunk)
		c.free = make([]byte, c.size)
	}
	copied := c.free[:n:n]
	c.free = c.free[n:]
	copy(copied, change)
	return copied
}
