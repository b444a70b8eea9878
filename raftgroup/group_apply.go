package raftgroup

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// recordWaiter is told when the record with its nonce is applied.
type recordWaiter struct {
	until time.Time
	done  func(grouplog.Outcome, error)
}

// tellSubscriptions wakes delivery after entries were applied.
func (g *Group) tellSubscriptions() {
	for _, sub := range g.subs {
		g.maybeStartDelivery(sub)
		sub.notify()
	}
}

// apply moves the apply cursor over committed entries and tells raft so.
func (g *Group) apply(m *raftpb.Message) {
	for _, e := range m.GetEntries() {
		o, err := g.state.Apply(e)
		if err != nil {
			g.fail(err)
			return
		}
		g.tail.add(e.GetIndex(), len(e.GetData()))
		if g.onApplied(&o); g.failure != nil {
			return
		}
	}
	g.applied.Store(g.state.Index)
	g.answerConfirmations()
	g.tellSubscriptions()
	for _, r := range m.GetResponses() {
		if err := g.rn.Step(r); err != nil {
			g.log.Debug("raft refused its own response", "type", r.GetType().String(), "error", err)
		}
	}
}

// onApplied does what an applied entry asks of this replica.
func (g *Group) onApplied(o *grouplog.Outcome) {
	switch o.Kind {
	case grouplog.KindBatch:
		g.leader.origins.onBatch(g, o)
		if sub := g.bySession[o.Session]; sub != nil {
			g.onOwnBatch(sub, o)
		}
	case grouplog.KindSessionOpen:
		g.onSessionOpen(o)
	case grouplog.KindSessionClose, grouplog.KindSessionExpire:
		if o.OK {
			g.onSessionEnd(o.Session)
		}
	case grouplog.KindSnapshotRequest:
		if o.Index > g.toldIndex { // else the file that it asked for may be here, and not named yet
			g.snaps.makeRoom(g, g.snaps.held.Size)
		}
	case grouplog.KindSnapshotAnnounce:
		if o.OK {
			g.recordHistory(o.Index)
			g.snaps.onAnnounced(g, o.Announce, o.Node)
			g.leader.onAnnounced(g)
		}
	case grouplog.KindReplicaIntent, grouplog.KindIntentAbandon:
		g.resolveRecord(o)
	case grouplog.KindDeleted:
		if o.OK {
			g.onDeleted()
		}
		g.resolveRecord(o)
	case grouplog.KindRebuilt:
		g.onRebuilt(o)
	case grouplog.KindOptions:
		g.statusDirty = true
		g.resolveRecord(o)
	case grouplog.KindNone:
		if o.Conf != nil {
			g.onConfChange(o)
		}
		g.resolveRecord(o)
	}
}

// resolveRecord tells whoever waits for the record with this nonce.
func (g *Group) resolveRecord(o *grouplog.Outcome) {
	if o.Nonce == ([16]byte{}) {
		return
	}
	if w, ok := g.recordWaiters[o.Nonce]; ok {
		delete(g.recordWaiters, o.Nonce)
		w.done(*o, nil)
	}
}

// awaitRecord has done called when what propose proposes under this nonce is applied, or
// when waiting makes no sense any more.
func (g *Group) awaitRecord(nonce [16]byte, propose func() error, done func(grouplog.Outcome, error)) {
	if g.recordWaiters == nil {
		g.recordWaiters = make(map[[16]byte]recordWaiter)
	}
	g.recordWaiters[nonce] = recordWaiter{until: g.now.Add(g.host.cfg.CallTimeout), done: done}
	if err := propose(); err != nil {
		delete(g.recordWaiters, nonce)
		done(grouplog.Outcome{}, err)
	}
}

// waitingNonces lists who waits for a record, in an order that a replay repeats.
func (g *Group) waitingNonces() [][16]byte {
	if len(g.recordWaiters) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Keys(g.recordWaiters), func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) })
}

// expireWaiters tells those whose record did not come that it may have been lost.
func (g *Group) expireWaiters() {
	for _, n := range g.waitingNonces() {
		if w, ok := g.recordWaiters[n]; ok && g.now.After(w.until) {
			delete(g.recordWaiters, n)
			w.done(grouplog.Outcome{}, fmt.Errorf("group %s: %w", g.key, context.DeadlineExceeded))
		}
	}
	g.answerConfirmations() // some wait for the time to pass
	g.expireConfirmations()
}

// commitRecord proposes a record and has done called when it is applied.
func (g *Group) commitRecord(kind grouplog.Kind, body func(nonce [16]byte) protoMessage, done func(grouplog.Outcome, error)) {
	var nonce [16]byte
	if err := g.host.random(nonce[:]); err != nil {
		done(grouplog.Outcome{}, err)
		return
	}
	g.awaitRecord(nonce, func() error { return g.proposeRecord(kind, body(nonce)) }, done)
}
