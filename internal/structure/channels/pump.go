package channels

import (
	"context"
	"sync/atomic"

	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// proposeBuffer lets a burst of changes go into one batch, without a goroutine switch for each.
	proposeBuffer = 256
	// lastChanges bounds what is taken from the propose channel after the end. Each receive admits a sender
	// that was blocked, but a sender that never stops must not delay the end.
	lastChanges = 64 * proposeBuffer
)

// pump passes the propose channel to the subscription.
type pump struct {
	sub       *raftgroup.Subscription
	proposals chan []byte
	refused   chan<- error
	flushes   chan chan<- struct{}
	used      atomic.Bool   // the program has asked for the propose channel
	done      chan struct{} // closed when run returns
}

func newPump(sub *raftgroup.Subscription, refused chan<- error) *pump {
	return &pump{
		sub: sub, proposals: make(chan []byte, proposeBuffer), refused: refused,
		flushes: make(chan chan<- struct{}), done: make(chan struct{}),
	}
}

// run returns when the program has closed the propose channel, or the subscription has ended.
func (p *pump) run() {
	defer close(p.done)
	ended := p.sub.Done()
	for open := true; open; {
		select {
		case change, ok := <-p.proposals:
			open = p.pass(change, ok) && p.drain(proposeBuffer)
		case flushed := <-p.flushes:
			open = p.drain(proposeBuffer + 1) // one more, to see a close behind a full buffer
			close(flushed)
		case <-ended:
			return
		}
	}
}

// drain passes on up to limit changes that are waiting, and reports whether the channel is still open.
func (p *pump) drain(limit int) (open bool) {
	for range limit {
		select {
		case change, ok := <-p.proposals:
			if !p.pass(change, ok) {
				return false
			}
		default:
			return true
		}
	}
	return true
}

// pass acts on one receive from the propose channel, and returns open.
func (p *pump) pass(change []byte, open bool) bool {
	if !open {
		expired, cancel := context.WithCancel(context.Background())
		cancel()
		_ = p.sub.Unsubscribe(expired) // this only starts it
	} else if err := p.sub.Send(context.Background(), change); err != nil {
		p.refused <- err
	}
	return open
}

// flush waits until the subscription has every change that was sent before the call, or ctx ends.
func (p *pump) flush(ctx context.Context) {
	if !p.used.Load() {
		return
	}
	flushed := make(chan struct{})
	select {
	case p.flushes <- flushed:
		select {
		case <-flushed:
		case <-ctx.Done():
		}
	case <-p.done:
	case <-ctx.Done():
	}
}
