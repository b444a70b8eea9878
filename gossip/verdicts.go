package gossip

import (
	"context"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// memberlist believes any member that declares another one dead. A node that reaches only part of the cluster does
// that again and again, and its victims refute it a moment later. So the tracker holds a death for timing.settle,
// and meanwhile asks the node itself. It does not wait if this node has just found the other one silent.

// appealRounds is how many push/pulls a node that answers gets to refute its death. The first one may only tell it.
const appealRounds = 3

// verdict is a death that is being held.
type verdict struct {
	nodeEvent
	cancel context.CancelFunc
}

// weigh takes an event of memberlist, or holds it.
func (t *tracker) weigh(e nodeEvent) {
	m, _ := t.member(e.node)
	isConfirmed := e.identity.leaving || time.Since(m.silentAt) < 2*t.timing.contact
	if e.alive || !m.alive || isConfirmed {
		t.takeEvent(e)
		return
	}
	t.release(e.node)
	ctx, cancel := context.WithCancel(t.ctx)
	v := &verdict{e, cancel}
	t.held[e.node] = v
	t.sending.Go(func() {
		t.appeal(ctx, e)
		t.inbox.putUpheld(v)
	})
}

// release drops the verdict about a node, if one is held.
func (t *tracker) release(node id.Node) {
	if v := t.held[node]; v != nil {
		v.cancel()
		delete(t.held, node)
	}
}

// appeal gives a node the time and the occasion to refute its death. A refutation ends ctx.
func (g *Gossip) appeal(ctx context.Context, e nodeEvent) {
	hold, cancel := context.WithTimeout(ctx, g.timing.settle)
	defer cancel()
	if !g.answersAppeal(hold, e) {
		<-hold.Done()
		return
	}
	for range appealRounds {
		if g.exchange(e.address) != nil || g.pause(ctx, g.timing.settle/2) != nil {
			break
		}
	}
	<-hold.Done()
}

// answersAppeal dials only a few nodes at a time, because a whole site may be silent.
func (g *Gossip) answersAppeal(ctx context.Context, e nodeEvent) bool {
	select {
	case g.appeals <- struct{}{}:
		defer func() { <-g.appeals }()
	case <-ctx.Done():
		return false
	}
	found, err := g.scoutAs(ctx, e.address.String(), true)
	return err == nil && found.node == e.node && found.cluster == g.cluster()
}

// noteSilence records the result of this node's own ping.
func (t *tracker) noteSilence(node id.Node, silent bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m := t.members[node]; m != nil {
		if m.silentAt = (time.Time{}); silent {
			m.silentAt = time.Now()
		}
	}
}
