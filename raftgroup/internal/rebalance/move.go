package rebalance

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
)

// transferTimeout bounds a leadership transfer for balancing. It allows for two attempts.
const transferTimeout = 2*transferRetry - time.Second

// Moved says what a balancing move has changed. The zero value means that it was refused or abandoned.
type Moved struct{ Leader, Voter bool }

// move is the balancing move in progress. It ends with the leadership at the latest.
type move struct {
	planner.Move
	transferOnly bool
	began        time.Time
	moved        Moved
	done         func(Moved)
}

// BeginMove has the next ticks carry out a move, unless another is in progress. done is called once.
func (b *Rebalancer) BeginMove(now time.Time, st *grouplog.State, m planner.Move, done func(Moved)) {
	if b.move != nil {
		done(Moved{})
		return
	}
	b.move = &move{Move: m, transferOnly: votesOn(st, m.To), began: now, done: done}
	b.settledAt = time.Time{}
}

// EndMove ends the move in progress, if any. The leader calls it when it steps down or stops.
func (b *Rebalancer) EndMove() {
	if m := b.move; m != nil {
		b.move = nil
		m.done(m.moved)
	}
}

func votesOn(st *grouplog.State, node id.Node) bool {
	r, _ := st.ReplicaOn(node)
	return slices.Contains(st.Conf.GetVoters(), uint64(r))
}

// wantedMove is the move for the planner to continue.
func (b *Rebalancer) wantedMove(g *pass) planner.Move {
	m := b.move
	if m == nil || g.SessionsMissing { // a new leader would restart their grace periods
		return planner.Move{}
	}
	timeout := g.catchUpTime()
	if m.transferOnly {
		timeout = transferTimeout
	}
	if g.Now.Sub(m.began) >= timeout {
		return planner.Move{}
	}
	return m.Move
}

// trackMove notes the progress of the move at the end of a pass, and ends it once the planner has dropped it.
func (b *Rebalancer) trackMove(g *pass, d *planner.Decision) {
	m := b.move
	if m == nil {
		return
	}
	arrived := votesOn(g.State, m.To)
	m.moved = Moved{Leader: arrived && g.Transferring && m.From == g.Config.Node, Voter: arrived && !m.transferOnly}
	if !d.Moving && !g.ChangePending && !grouplog.IsJoint(g.State.Conf) {
		b.EndMove()
	}
}

// finishLeaderMove drives a joint configuration that replaces the leader's own voter. Leaving it at once
// would force an election, so the leader first transfers leadership to the incoming voter, which then
// leaves it. This needs no memory of the move, and any leader can finish.
func (b *Rebalancer) finishLeaderMove(g *pass) {
	conf, waited := g.State.Conf, g.Now.Sub(b.jointSince)
	switch {
	case g.Transferring:
	case waited == 0:
		g.do(ProposeEmpty{}) // carries the commit index: a voter campaigns only after it has applied its promotion
	case slices.Contains(conf.GetVoters(), uint64(g.Self)) || waited >= transferTimeout:
		g.do(ChangeMembers{})
	case g.Now.Sub(g.TransferredAt) >= transferRetry:
		for _, pr := range g.Progress {
			isIncoming := !pr.IsLearner && !slices.Contains(conf.GetVotersOutgoing(), uint64(pr.Replica))
			// Raft clears Active once in each election timeout, and a slow clock allows only one look before transferTimeout.
			hasAnswered := pr.Active || pr.Match >= g.LastIndex
			if isIncoming && hasAnswered && b.hasCaughtUp(g.Now, &pr) {
				g.transferLead(pr.Replica, "balancing leaders")
				return
			}
		}
	}
}
