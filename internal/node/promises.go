package node

import (
	"context"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/internal/fault/quorum"
)

// promiseWait bounds how long a node that stops waits for promises. It covers an election.
const promiseWait = 5 * time.Second

// Promiser is the subscription through which promised work commits.
type Promiser interface {
	QuorumContext(context.Context) (context.Context, context.CancelFunc)
}

// Promises tracks the work that handles have promised to finish in the background, so that an orderly exit
// can wait for it. It is safe for concurrent use.
type Promises struct {
	mu      sync.Mutex
	pending map[Promiser]map[chan struct{}]struct{} // each channel closes when its work has ended
}

// Add records work. The caller must call end exactly once, whether the work succeeds or not. p may be nil.
func (p *Promises) Add(by Promiser) (end func()) {
	if p == nil {
		return func() {}
	}
	done := make(chan struct{})
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pending == nil {
		p.pending = map[Promiser]map[chan struct{}]struct{}{}
	}
	if p.pending[by] == nil {
		p.pending[by] = map[chan struct{}]struct{}{}
	}
	p.pending[by][done] = struct{}{}
	return func() {
		close(done)
		p.mu.Lock()
		defer p.mu.Unlock()
		if delete(p.pending[by], done); len(p.pending[by]) == 0 {
			delete(p.pending, by)
		}
	}
}

// Pending is the work that had been promised at one moment.
type Pending []<-chan struct{}

// Of returns a subscription's pending work. p may be nil.
func (p *Promises) Of(by Promiser) Pending {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ofLocked(by)
}

func (p *Promises) ofLocked(by Promiser) (work Pending) {
	for done := range p.pending[by] {
		work = append(work, done)
	}
	return work
}

// Wait returns when the work or ctx has ended.
func (work Pending) Wait(ctx context.Context) {
	for _, done := range work {
		select {
		case <-done:
		case <-ctx.Done():
			return
		}
	}
}

// all returns the work promised so far.
func (p *Promises) all() map[Promiser]Pending {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := map[Promiser]Pending{}
	for by := range p.pending {
		all[by] = p.ofLocked(by)
	}
	return all
}

// keep calls wait for each subscription's pending work. The context of wait ends when the replica reports a lost
// quorum, or promiseWait after the call of keep.
func (p *Promises) keep(ctx context.Context, wait func(context.Context, Promiser, Pending)) {
	ctx, cancel := context.WithTimeout(quorum.Require(ctx), promiseWait)
	defer cancel()
	for by, work := range p.all() {
		guarded, stop := by.QuorumContext(ctx)
		wait(guarded, by, work)
		stop()
	}
}
