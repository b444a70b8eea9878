package replica

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/commithint"
	"github.com/copycat-replication/copycat/raftgroup/internal/history"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// readIndex holds the requests that wait for a majority to confirm this leader, or for a hinted index to commit here.
type readIndex struct {
	confirmations []*leadConfirmation
}

// leadConfirmation is a confirmation under way: that this replica led when it was asked
// for, and that its applied state is not older than that.
type leadConfirmation struct {
	nonce [16]byte
	until time.Time
	index uint64      // to be applied; 0: raft has not answered
	floor uint64      // the same, as far as followers may have applied it already
	check *voterCheck // nil: a majority is enough
	read  bool        // the index need only be committed: who reads elsewhere is not to wait for this disk
	done  func(error)

	hinted    bool        // another replica leads, and this one only has to apply the index
	keepAlive bool        // it does not keep the group from quiescing
	ready     func() bool // if not nil, a further condition on the applied state
}

func (ri *readIndex) isIdle() bool { return len(ri.confirmations) == 0 }

// isWaiting reports whether anything but keep-alives waits for a confirmation.
func (ri *readIndex) isWaiting() bool {
	return slices.ContainsFunc(ri.confirmations, func(q *leadConfirmation) bool { return !q.keepAlive })
}

// confirm calls done, in a step, once a majority has confirmed that this
// replica leads, and its applied state holds all that was committed before; or
// with an error. Each attempt has a context of its own: raft answers one that
// is used twice with an index that is too old.
func (ri *readIndex) confirm(g *Replica, done func(error)) {
	ri.confirmWith(g, &leadConfirmation{done: done})
}

// confirmWith is confirm for a question that says what else it waits for, or what not.
func (ri *readIndex) confirmWith(g *Replica, q *leadConfirmation) {
	if err := g.requireLeader(); err != nil {
		q.done(err)
		return
	}
	if len(ri.confirmations) >= maxConfirmations {
		q.done(fmt.Errorf("group %s: %w: too many questions", g.key, api.ErrBusy))
		return
	}
	if err := g.host.ReadRandom(q.nonce[:]); err != nil {
		q.done(err)
		return
	}
	q.floor, q.until = g.hints.Reach(g.rn.term()), g.now.Add(g.host.CallTimeout)
	ri.confirmations = append(ri.confirmations, q)
	g.rn.ReadIndex(q.nonce[:])
}

// confirmAgainIfAlone asks raft again when this leader has become the only voter. Raft looks at the questions that
// wait only when a member answers, and those that were asked may be none any more. Either answer to a question is new enough.
func (ri *readIndex) confirmAgainIfAlone(g *Replica) {
	if voters := g.state.Conf.GetVoters(); len(voters) != 1 || voters[0] != uint64(g.self) {
		return
	}
	for _, q := range ri.confirmations {
		if q.index == 0 {
			g.rn.ReadIndex(q.nonce[:])
		}
	}
}

// onReadStates hears for which questions a majority has confirmed that this replica leads, and
// that the commit has moved.
func (ri *readIndex) onReadStates(g *Replica, rd *raft.Ready) {
	if ri.isIdle() {
		return
	}
	for _, s := range rd.ReadStates {
		for _, r := range ri.confirmations {
			if string(r.nonce[:]) == string(s.RequestCtx) {
				r.index = max(s.Index, r.floor, 1)
			}
		}
	}
	if len(rd.ReadStates) > 0 || !raft.IsEmptyHardState(rd.HardState) {
		ri.answerConfirmations(g)
	}
}

// answerConfirmations answers what the applied state, or for reads the commit, has come up to.
func (ri *readIndex) answerConfirmations(g *Replica) {
	ri.endConfirmations(func(r *leadConfirmation) (error, bool) {
		if r.hinted {
			return nil, g.state.Index >= r.index
		}
		if err := g.requireLeader(); err != nil { // raft does not answer who has stepped down
			return err, true
		}
		reached := g.state.Index
		if r.read {
			reached = g.rn.BasicStatus().GetCommit()
		}
		// Raft answers a lone voter by the commit index that it knows. That may be older
		// than what it has acknowledged, until the first entry of its term is committed.
		return nil, r.index != 0 && reached >= r.index && g.state.Term == g.rn.term() && r.check.complete(r.index, g.leader.pastJoint, g.state, g.rn, g.now) && (r.ready == nil || r.ready())
	})
}

// expireConfirmations gives up confirmations that raft has lost.
func (ri *readIndex) expireConfirmations(key id.Group, now time.Time) {
	ri.endConfirmations(func(r *leadConfirmation) (error, bool) {
		return fmt.Errorf("group %s: not confirmed: %w", key, context.DeadlineExceeded), now.After(r.until)
	})
}

// endConfirmations takes the confirmations that are over off the list, and then tells those
// who wait for them.
func (ri *readIndex) endConfirmations(over func(*leadConfirmation) (error, bool)) {
	if ri.isIdle() {
		return
	}
	var open, ended []*leadConfirmation
	var errs []error
	for _, r := range ri.confirmations {
		if err, ends := over(r); ends {
			ended, errs = append(ended, r), append(errs, err)
		} else {
			open = append(open, r)
		}
	}
	ri.confirmations = open
	for i, r := range ended {
		r.done(errs[i])
	}
}

// readStep replies with an index that covers all that was committed before, once a
// majority has confirmed that this replica leads.
func (ri *readIndex) readStep(g *Replica, reply func(uint64, error)) {
	if g.rn != nil && g.guard.InDispute(g.now) {
		reply(0, fmt.Errorf("group %s: %w", g.key, api.ErrHistoryConflict))
		return
	}
	q := &leadConfirmation{read: true}
	q.done = func(err error) {
		if err != nil { // there may be no state: a replica may wait for its snapshot
			reply(0, err)
			return
		}
		reply(max(q.index, g.state.Index), nil) // a lone voter's index may be too old: see answerConfirmations
	}
	ri.confirmWith(g, q)
}

// commitAndReach returns a leader's commit index, and an index that also covers all that followers may have applied.
func commitAndReach(g *Replica) (commit, reach uint64) {
	commit = g.rn.BasicStatus().GetCommit()
	return commit, max(commit, g.hints.Reach(g.rn.term()))
}

// awaitReach replies with an index that covers all that followers may have applied, once that is
// committed: if this leader dies before, its log behind the commit may never be anybody's, and who
// waited for it would wait for good.
func (ri *readIndex) awaitReach(g *Replica, reply func(uint64, error)) {
	commit, index := commitAndReach(g)
	switch {
	case index == commit:
		reply(index, nil)
	case len(ri.confirmations) >= maxConfirmations:
		reply(0, fmt.Errorf("group %s: %w: too many questions", g.key, api.ErrBusy))
	default:
		ri.confirmations = append(ri.confirmations, &leadConfirmation{index: index, read: true, until: g.now.Add(g.host.CallTimeout), done: func(err error) { reply(index, err) }})
	}
}

// isConfirmedBy reports whether a ReadIndex request confirms that this replica leads. That needs no write, so the
// leader also answers if its disk is full: while all disks are, there is no other leader.
func (ri *readIndex) isConfirmedBy(g *Replica, q *grouppb.ReplicaRequest) bool {
	if !g.isRunning() || g.state.Deleted || q.Term == 0 {
		return false
	}
	return commithint.ConfirmsRead(g.rn.BasicStatus(), g.state.Conf, g.state.Term, q.Replica, q.Term)
}

// Read is a ReadIndex request from another node.
type Read struct{ Question *grouppb.ReplicaRequest }

func (r Read) serve(g *Replica, answer func(subscription.ReadPoint, error)) {
	reply, q, log := withLogTime(g, answer), r.Question, g.logView()
	theirs := history.DecodePosition(q.History)
	g.noteRead(id.Replica(q.Replica))
	if q.Forwarded && !g.idleSince.IsZero() {
		g.idleSince = g.now // like a learner's own request, it keeps the group active, which fails over sooner
	}
	switch ahead := log.Leads && !g.health.HasFailed() && log.Lacks(theirs); { // the caller has committed what this leader lacks
	case ahead && q.Term > log.Term:
		reply(0, &wire.NotLeader{}) // deposed, and not told yet
	case ahead:
		g.onConflict(id.Replica(q.Replica), history.Dispute{Index: theirs.Index})
		reply(0, fmt.Errorf("group %s: replica %d: %w", g.key, q.Replica, api.ErrHistoryConflict))
	case g.guard.InDispute(g.now) || !g.reads.isConfirmedBy(g, q):
		g.reads.readStep(g, reply)
	case q.Early && g.state.Options.ReadDelay == 0: // under a read delay, no caller waits for the answer
		answerEarly(g, answer)
	default:
		g.reads.awaitReach(g, reply)
	}
}

// answerEarly is awaitReach without the wait. The follower that asks commits the hinted entries by its own disk,
// a round trip before this leader could tell it so.
func answerEarly(g *Replica, answer func(subscription.ReadPoint, error)) {
	commit, index := commitAndReach(g)
	reply := withLogTime(g, func(point subscription.ReadPoint, err error) {
		point.Hinted = index > commit
		answer(point, err)
	})
	reply(index, nil)
}

// hintedWait is how long a replica waits for a hinted index before it asks for a committed one.
const hintedWait = time.Second

// awaitHinted succeeds when the replica has applied an index, and fails after hintedWait.
type awaitHinted uint64

func (index awaitHinted) serve(g *Replica, reply func(struct{}, error)) {
	done := func(err error) { reply(struct{}{}, err) }
	switch {
	case !g.isRunning() || len(g.reads.confirmations) >= maxConfirmations:
		done(fmt.Errorf("group %s: %w", g.key, api.ErrBusy))
	case g.state.Index >= uint64(index):
		done(nil)
	default:
		g.reads.confirmations = append(g.reads.confirmations, &leadConfirmation{index: uint64(index), hinted: true, until: g.now.Add(hintedWait), done: done})
	}
}
