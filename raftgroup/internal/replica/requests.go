package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
)

// Request is something for a replica to do in its step. Only this package declares requests, so all
// code that runs in a step is here.
type Request interface{ handle(g *Replica) }

// Query is a request with an answer, which the same step or a later one gives.
type Query[T any] interface {
	serve(g *Replica, reply func(T, error))
}

// Post queues a request. It never blocks. False: the replica has had its last step.
func (g *Replica) Post(r Request) bool { return g.post(event{request: r}) }

// Ask posts a query and waits for the answer, or until ctx ends.
func Ask[T any](ctx context.Context, g *Replica, q Query[T]) (T, error) {
	return Begin(g, q).Await(ctx, g.host.Tasks)
}

// Begin posts a query without waiting. A replica that has had its last step answers ErrClosed.
func Begin[T any](g *Replica, q Query[T]) *sched.Promise[T] {
	p := pendingQuery[T]{q, sched.NewPromise[T]()}
	if !g.Post(p) {
		p.fail(fmt.Errorf("group %s: %w", g.key, api.ErrClosed))
	}
	return p.answer
}

// pendingQuery is a query in a mailbox. It is answered even if serving it panics.
type pendingQuery[T any] struct {
	query  Query[T]
	answer *sched.Promise[T]
}

func (p pendingQuery[T]) handle(g *Replica) {
	returned := false
	defer func() {
		if !returned {
			p.fail(fmt.Errorf("group %s: %w: panic in a step", g.key, api.ErrGroupFailed))
		}
	}()
	p.query.serve(g, p.answer.Resolve)
	returned = true
}

func (p pendingQuery[T]) fail(err error) {
	var zero T
	p.answer.Resolve(zero, err)
}

// Attach attaches a session. A replica that has been removed returns it to the host.
type Attach struct{ Session *Session }

func (r Attach) handle(g *Replica) { g.sessions.attach(g, r.Session) }

// Warn reports an error to the replica's subscriptions.
type Warn struct{ Err error }

func (r Warn) handle(g *Replica) {
	for _, sub := range g.sessions.subs {
		sub.Report(r.Err)
	}
}

// Stop stops a running replica permanently.
type Stop struct{ Cause error }

func (r Stop) handle(g *Replica) {
	if g.rn != nil {
		g.fail(r.Cause)
	}
}

// PeerUp says that a node has connected, perhaps as a new process.
type PeerUp struct{ Node id.Node }

func (r PeerUp) handle(g *Replica) { g.leader.onPeerUp(g, r.Node) }

// PeerDown says that the connection to a node broke.
type PeerDown struct{ Node id.Node }

func (p PeerDown) handle(g *Replica) {
	if !g.isRunning() {
		return
	}
	r, ok := g.state.ReplicaOn(p.Node)
	switch {
	case !ok:
	case g.isLeader():
		g.rn.ReportUnreachable(uint64(r))
	case g.lead == uint64(r):
		g.sessions.proposeAgain(g)
	}
}

// PeerSuspected says that some node refuses connections, or has gone silent.
type PeerSuspected struct{}

func (PeerSuspected) handle(g *Replica) {
	g.earlyCampaign.suspectLeader(g)
	g.alertVoters()
}

// Wake ends quiescence. Suspect, unless it is zero, is a node that may have stopped leading.
type Wake struct{ Suspect id.Node }

func (r Wake) handle(g *Replica) { g.quietness.wakeUp(g, r.Suspect) }

// Review wakes a quiesced leader only if a change of the nodes gives it work. Otherwise it sends nothing.
type Review struct{}

func (Review) handle(g *Replica) {
	if !g.quietness.quiet || !g.isLeader() {
		return
	}
	g.leader.measureStandby(g, true) // the sites may have changed
	if _, ok := g.leader.canRest(g, g.host.LiveNodes(), g.leader.downNodes(g)); !ok {
		g.quietness.wakeUp(g, id.Node{})
	}
}

// AuditRefused says that a node does not see the quiesced group as this replica did in a term.
type AuditRefused struct {
	By   id.Node
	Term uint64
}

func (r AuditRefused) handle(g *Replica) {
	if g.quietness.quiet && g.rn != nil && g.rn.term() == r.Term {
		g.quietness.wakeUp(g, r.By)
	}
}

// CheckStanding has the replica ask its group whether it is still a member.
type CheckStanding struct{}

func (CheckStanding) handle(g *Replica) { g.leaderContact.askStanding(g) }

// Refetch says that the file of a snapshot could not be read.
type Refetch struct {
	Ref   snapshot.Ref
	Cause error
}

func (r Refetch) handle(g *Replica) { g.carryOut(g.snaps.Corrupt(g.snapshotFacts(), r.Ref, r.Cause)) }

// SnapshotMissing says that the file of a snapshot has disappeared.
type SnapshotMissing struct{ Ref snapshot.Ref }

func (r SnapshotMissing) handle(g *Replica) {
	if !g.retired {
		g.carryOut(g.snaps.Missing(g.snapshotFacts(), r.Ref))
	}
}

// Alter asks the leader to change the group's options.
type Alter struct{ Change api.OptionsChange }

// serve has a change of options committed.
func (ask Alter) serve(g *Replica, reply func(wire.ProtoMessage, error)) {
	if err := g.requireLeader(); err != nil {
		reply(nil, err)
		return
	}
	if err := ask.Change.Apply(g.state.Options).Check(); err != nil {
		reply(nil, fmt.Errorf("group %s: %w", g.key, err))
		return
	}
	change, ready := prepareAlter(g, ask.Change)
	if !ready {
		reply(nil, fmt.Errorf("group %s: %w: its feature level is being raised", g.key, api.ErrBusy))
		return
	}
	g.records.commitRecord(g, grouplog.KindOptions, func(nonce [16]byte) wire.ProtoMessage { return change.Encode(nonce) }, func(o grouplog.Outcome, err error) {
		switch {
		case err == nil && o.OK && g.state.IsAnyUncleared(ask.Change):
			err = fmt.Errorf("group %s: %w: an earlier entry has set an option that the change clears", g.key, api.ErrBusy)
		case err != nil || o.OK:
		case g.state.Deleted:
			err = fmt.Errorf("group %s: %w: %w", g.key, wire.ErrGone, api.ErrDeleted)
		case g.state.IsDeleting():
			err = errDeleting(g)
		default:
			err = fmt.Errorf("group %s: %w: they do not go with what was changed meanwhile", g.key, api.ErrInvalidOptions)
		}
		reply(&grouppb.AlterResponse{Options: g.state.Options.Encode()}, err)
	})
}

// Delete asks the leader to delete the structure.
type Delete struct {
	OnlyUnused bool // refuse if the structure has a base
}

// serve has the end of the structure committed.
func (r Delete) serve(g *Replica, reply func(wire.ProtoMessage, error)) {
	// Under a read delay a deletion takes two entries, and a base could commit between them.
	mayBeUsed := g.state != nil && (g.state.BaseSet || g.state.ReadDelay != nil)
	if r.OnlyUnused && mayBeUsed {
		reply(nil, fmt.Errorf("group %s: %w: the structure is in use", g.key, api.ErrInvalidOptions))
		return
	}
	if g.state != nil && g.state.Deleted {
		reply(&grouppb.DeleteResponse{LeaseTtl: int64(leaseTTL(g))}, nil) // applied here, so it is committed, whoever leads
		return
	}
	if err := g.requireLeader(); err != nil {
		reply(nil, err)
		return
	}
	if g.state.IsDeleting() {
		reply(nil, errDeleting(g))
		return
	}
	if r.OnlyUnused && (g.state.Index < g.lastIndex || g.rn.HasReady()) {
		reply(nil, fmt.Errorf("group %s: %w: an entry that is not applied yet may be a base", g.key, api.ErrBusy))
		return
	}
	g.records.commitRecord(g, grouplog.KindDeleted, func(nonce [16]byte) wire.ProtoMessage { return &grouppb.Deleted{Nonce: nonce[:]} }, func(_ grouplog.Outcome, err error) {
		if err == nil && !g.state.Deleted {
			err = errDeleting(g)
		}
		reply(&grouppb.DeleteResponse{LeaseTtl: int64(leaseTTL(g))}, err)
	})
}

// onDeleted reacts to the end of the structure itself: what was committed is
// delivered, and then its subscriptions end. The replica stays until its node
// has made sure that the others know (Host.RemoveEnded).
func (g *Replica) onDeleted() {
	g.log.Info("data structure deleted", "index", g.state.Index)
	for _, sub := range g.sessions.subs {
		g.sessions.dismiss(g, sub, api.ErrDeleted)
	}
	g.statusDirty = true
	g.leader.rebalancer.EndMove()
	g.host.registry.NotCurrent(g)
}

// onRebuilt follows a rebuilding that stands in the log.
func (g *Replica) onRebuilt(o *grouplog.Outcome) {
	g.succession.noteEnded(o.EndedTTL)
	for _, session := range o.Ended {
		g.sessions.onSessionEnd(g, session)
	}
	if _, err := g.rn.applyConfChanges(g.state.Conf, o.Rebuilt...); err != nil {
		g.fail(err)
		return
	}
	g.carryOut(g.snaps.Rebuilt())
	g.statusDirty, g.leader.changeProposedAt = true, time.Time{}
	g.log.Warn("group was rebuilt from one replica", "index", o.Index, "node", o.Node.String())
}
