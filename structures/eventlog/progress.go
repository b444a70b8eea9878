package eventlog

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// storePause separates the commits of a consumer's offset. On a LAN they would otherwise outnumber the appends.
const storePause = 250 * time.Millisecond

// progress stores the offset of one call of Consume in the background, with one commit in flight.
type progress struct {
	handle *base.Handle[result]
	name   string
	next   atomic.Uint64 // the first event that has not succeeded
	stored atomic.Uint64

	// due holds a promise while next is waiting to be stored, so that Close and Shutdown commit it first.
	due   chan func()
	hurry context.CancelFunc // ends the pauses, and the wait for a commit that a later one replaces
	abort context.CancelCauseFunc
	done  chan struct{} // closed when run returns
	err   error         // why no offset can be stored any more; owned by run
}

// startProgress aborts the consumer when the offset can no longer be stored. The caller must call finish.
func startProgress(c *base.Consumer, h *base.Handle[result], name string, stored uint64) *progress {
	p := &progress{handle: h, name: name, abort: c.Abort, due: make(chan func(), 1), done: make(chan struct{})}
	p.next.Store(stored)
	p.stored.Store(stored)
	var running context.Context
	running, p.hurry = context.WithCancel(context.Background())
	go p.run(running)
	go func() {
		select {
		case <-h.Done():
			p.abort(h.Err())
		case <-c.Handlers.Done():
		}
	}()
	return p
}

// advance records that all events before an offset have succeeded. Only one goroutine calls it, and then finish.
func (p *progress) advance(offset uint64) {
	// run reads next after it has taken the promise, so a promise that is still there covers this offset.
	if p.next.Swap(offset) != offset && len(p.due) == 0 {
		p.due <- p.handle.Promise()
	}
}

// finish waits until the offset is stored, for as long as a lease's release would. It then continues in the background.
func (p *progress) finish(ctx context.Context) error {
	p.abort(nil)
	p.hurry()
	close(p.due)
	ctx, cancel := lease.Settling(ctx)
	defer cancel()
	ctx, stop := p.handle.Guard(ctx)
	defer stop()
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		if p.isStored() {
			return nil
		}
		return fmt.Errorf("offset %d is not stored yet: %w", p.next.Load(), structures.ErrOutcomeUnknown)
	}
}

func (p *progress) isStored() bool { return p.stored.Load() >= p.next.Load() }

// run keeps each promise. When running ends, it proposes the last offset without waiting for an earlier commit.
func (p *progress) run(running context.Context) {
	defer close(p.done)
	for kept := range p.due {
		p.store(running)
		if running.Err() != nil {
			p.store(context.WithoutCancel(running))
		}
		kept()
		_ = pace.Sleep(running, storePause)
	}
}

// store commits the present offset. It repeats that until it has succeeded, cannot succeed, or ctx ends.
func (p *progress) store(ctx context.Context) {
	for p.err == nil && !p.isStored() && ctx.Err() == nil {
		offset := p.next.Load()
		cmd := &eventlogpb.Command{Op: eventlogpb.Command_COMMIT_OFFSET, Consumer: &eventlogpb.Consumer{Name: []byte(p.name), Offset: offset}}
		r, err := p.handle.ProposeAs(ctx, base.V3, cmd)
		switch {
		case r.err != nil:
			p.fail(offset, r.err)
		case err == nil, errors.Is(err, copycat.ErrNoResult):
			p.stored.Store(offset)
			return
		case p.handle.Err() != nil, errors.Is(err, structures.ErrClosed), errors.Is(err, structures.ErrTooLarge):
			p.fail(offset, err)
		default:
			_ = pace.Sleep(ctx, storePause)
		}
	}
}

func (p *progress) fail(offset uint64, cause error) {
	p.err = fmt.Errorf("store offset %d: %w", offset, cause)
	p.abort(p.err)
}
