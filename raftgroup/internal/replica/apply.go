package replica

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/history"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// recordWaiter is told when the record with its nonce is applied.
type recordWaiter struct {
	until time.Time
	done  func(grouplog.Outcome, error)
}

// apply moves the apply cursor over committed entries and tells raft so.
func (g *Replica) apply(m *raftpb.Message) {
	holdNext(g)
	for _, e := range m.GetEntries() {
		e = g.store.replay.expand(e)
		o, err := g.state.Apply(e)
		if err != nil {
			g.fail(err)
			return
		}
		g.tail.Add(e.GetIndex(), len(e.GetData()))
		if g.state.Level > grouplog.LevelBase {
			timingOf(g).followCheckpoints(g, e, o.Kind)
			g.timing.early.onApplied(o.Kind)
		}
		if o.Kind != grouplog.KindBatch && followReadDelay(g) && g.state.Index < m.GetEntries()[len(m.GetEntries())-1].GetIndex() {
			holdNext(g)
		}
		if g.onApplied(&o); g.health.HasFailed() {
			return
		}
	}
	g.store.replay = g.store.replay.after(g.state.Index)
	g.cursor.publish(g.state.Index)
	g.reads.answerConfirmations(g)
	g.sessions.tellSubscriptions(g, m.GetEntries())
	g.respond(m.GetResponses())
}

// onApplied does what an applied entry asks of this replica.
func (g *Replica) onApplied(o *grouplog.Outcome) {
	switch o.Kind {
	case grouplog.KindBatch:
		if g.isLeader() {
			g.leader.rebalancer.OnBatch(g.state, o)
		}
		if sub := g.sessions.bySession[o.Session]; sub != nil {
			g.sessions.onOwnBatch(g, sub, o)
		}
	case grouplog.KindSessionOpen:
		g.noteSessionOpened(o.Index)
		g.sessions.onSessionOpen(g, o)
		g.leader.onNewSubscriber(g, o)
		if g.timing != nil {
			g.timing.leases.Opened()
		}
	case grouplog.KindFeatureLevel, grouplog.KindEpoch, grouplog.KindKey:
		g.statusDirty = true
		g.schedule() // subscriptions may be waiting for it
	case grouplog.KindSessionClose, grouplog.KindSessionExpire:
		if o.OK {
			g.sessions.onSessionEnd(g, o.Session)
		}
		if o.OK && o.Kind == grouplog.KindSessionExpire {
			g.store.laggards.remote.OnExpired(o.Index, g.now)
		}
	case grouplog.KindSnapshotRequest:
		isNew := o.Index > g.rn.startCommit
		g.sessions.onInvited(o, g.now)
		g.sessions.onRound(g, o)
		g.store.refusals.Requested(g.state, o, g.now)
		if g.carryOut(g.snaps.Requested(g.snapshotFacts(), o, isNew)); o.OK && isNew {
			g.reclaim.onRequest(g, o.Session)
		}
	case grouplog.KindSnapshotAnnounce:
		if o.OK {
			g.onAnnounced(o)
		}
	case grouplog.KindDigest:
		g.store.dispute.Follow(g.state)
		g.sessions.onDigest(g, o)
	case grouplog.KindReplicaIntent, grouplog.KindIntentAbandon:
		g.records.resolveRecord(o)
	case grouplog.KindDeleted:
		if o.OK {
			g.onDeleted()
		}
		g.records.resolveRecord(o)
	case grouplog.KindRebuilt:
		g.sessions.onDigest(g, o)
		g.onRebuilt(o)
	case grouplog.KindOptions:
		g.statusDirty = true
		g.records.resolveRecord(o)
	case grouplog.KindNone:
		if o.Conf != nil {
			g.onConfChange(o)
		}
		g.records.resolveRecord(o)
	}
}

// onAnnounced follows a snapshot's announcement.
func (g *Replica) onAnnounced(o *grouplog.Outcome) {
	g.record.History = history.Record(g.store.history, o.Index)
	g.store.refusals.Announced()
	endsSkipping := o.Optional == nil && g.snaps.IsNewestOptional()
	g.carryOut(g.snaps.Announced(g.snapshotFacts(), o))
	if !endsSkipping { // otherwise readers may still be in the skipped log
		g.allowForExtendedLog()
	}
	g.leader.requests.Announced(g.state, g.now, g.host.SnapshotTimeout)
}

// pendingRecords holds the callers that wait for a proposed record to be applied.
type pendingRecords struct {
	waiters map[[16]byte]recordWaiter
}

func (p *pendingRecords) isIdle() bool { return len(p.waiters) == 0 }

// resolveRecord tells whoever waits for the record with this nonce.
func (p *pendingRecords) resolveRecord(o *grouplog.Outcome) {
	if o.Nonce == ([16]byte{}) {
		return
	}
	if w, ok := p.waiters[o.Nonce]; ok {
		delete(p.waiters, o.Nonce)
		w.done(*o, nil)
	}
}

// awaitRecord has done called when what propose proposes under this nonce is applied, or
// when waiting makes no sense any more.
func (p *pendingRecords) awaitRecord(g *Replica, nonce [16]byte, propose func() error, done func(grouplog.Outcome, error)) {
	lazymap.Put(&p.waiters, nonce, recordWaiter{until: g.now.Add(g.host.CallTimeout), done: done})
	if err := propose(); err != nil {
		delete(p.waiters, nonce)
		done(grouplog.Outcome{}, err)
	}
}

// abandon ends the waits for which cause returns an error, in an order that a replay repeats.
func (p *pendingRecords) abandon(cause func(recordWaiter) error) {
	if p.isIdle() {
		return
	}
	for _, n := range slices.SortedFunc(maps.Keys(p.waiters), func(a, b [16]byte) int { return bytes.Compare(a[:], b[:]) }) {
		if w, ok := p.waiters[n]; ok {
			if err := cause(w); err != nil {
				delete(p.waiters, n)
				w.done(grouplog.Outcome{}, err)
			}
		}
	}
}

// expire tells those whose record did not come that it may have been lost.
func (p *pendingRecords) expire(key id.Group, now time.Time) {
	p.abandon(func(w recordWaiter) error {
		if !now.After(w.until) {
			return nil
		}
		return fmt.Errorf("group %s: %w", key, context.DeadlineExceeded)
	})
}

// commitRecord proposes a record and has done called when it is applied.
func (p *pendingRecords) commitRecord(g *Replica, kind grouplog.Kind, body func(nonce [16]byte) wire.ProtoMessage, done func(grouplog.Outcome, error)) {
	var nonce [16]byte
	if err := g.host.ReadRandom(nonce[:]); err != nil {
		done(grouplog.Outcome{}, err)
		return
	}
	p.awaitRecord(g, nonce, func() error { return g.proposeRecord(kind, body(nonce)) }, done)
}
