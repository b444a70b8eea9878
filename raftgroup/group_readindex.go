package raftgroup

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
)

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
}

// confirm calls done, in a step, once a majority has confirmed that this
// replica leads, and its applied state holds all that was committed before; or
// with an error. Each attempt has a context of its own: raft answers one that
// is used twice with an index that is too old.
func (g *Group) confirm(done func(error)) { g.confirmWith(&leadConfirmation{done: done}) }

// confirmWith is confirm for a question that says what else it waits for, or what not.
func (g *Group) confirmWith(q *leadConfirmation) {
	if err := g.requireLeader(); err != nil {
		q.done(err)
		return
	}
	if len(g.confirmations) >= maxConfirmations {
		q.done(fmt.Errorf("group %s: %w: too many questions", g.key, ErrBusy))
		return
	}
	if err := g.host.random(q.nonce[:]); err != nil {
		q.done(err)
		return
	}
	q.floor, q.until = g.hints.reach(g.term()), g.now.Add(g.host.cfg.CallTimeout)
	g.confirmations = append(g.confirmations, q)
	g.rn.ReadIndex(q.nonce[:])
}

// confirmAgainIfAlone asks raft again when this leader has become the only voter. Raft looks at the questions that
// wait only when a member answers, and those that were asked may be none any more. Either answer to a question is new enough.
func (g *Group) confirmAgainIfAlone() {
	if voters := g.state.Conf.GetVoters(); len(voters) != 1 || voters[0] != uint64(g.self) {
		return
	}
	for _, q := range g.confirmations {
		if q.index == 0 {
			g.rn.ReadIndex(q.nonce[:])
		}
	}
}

// onReadStates hears for which questions a majority has confirmed that this replica leads, and
// that the commit has moved.
func (g *Group) onReadStates(rd *raft.Ready) {
	if len(g.confirmations) == 0 {
		return
	}
	for _, s := range rd.ReadStates {
		for _, r := range g.confirmations {
			if string(r.nonce[:]) == string(s.RequestCtx) {
				r.index = max(s.Index, r.floor, 1)
			}
		}
	}
	if len(rd.ReadStates) > 0 || !raft.IsEmptyHardState(rd.HardState) {
		g.answerConfirmations()
	}
}

// answerConfirmations answers what the applied state, or for reads the commit, has come up to.
func (g *Group) answerConfirmations() {
	g.endConfirmations(func(r *leadConfirmation) (error, bool) {
		if err := g.requireLeader(); err != nil { // raft does not answer who has stepped down
			return err, true
		}
		reached := g.state.Index
		if r.read {
			reached = g.rn.BasicStatus().GetCommit()
		}
		// Raft answers a lone voter by the commit index that it knows. That may be older
		// than what it has acknowledged, until the first entry of its term is committed.
		return nil, r.index != 0 && reached >= r.index && g.state.Term == g.term() && r.check.complete(g, r.index)
	})
}

// expireConfirmations gives up confirmations that raft has lost.
func (g *Group) expireConfirmations() {
	g.endConfirmations(func(r *leadConfirmation) (error, bool) {
		return fmt.Errorf("group %s: not confirmed: %w", g.key, context.DeadlineExceeded), g.now.After(r.until)
	})
}

// endConfirmations takes the confirmations that are over off the list, and then tells those
// who wait for them.
func (g *Group) endConfirmations(over func(*leadConfirmation) (error, bool)) {
	if len(g.confirmations) == 0 {
		return
	}
	var open, ended []*leadConfirmation
	var errs []error
	for _, r := range g.confirmations {
		if err, ends := over(r); ends {
			ended, errs = append(ended, r), append(errs, err)
		} else {
			open = append(open, r)
		}
	}
	g.confirmations = open
	for i, r := range ended {
		r.done(errs[i])
	}
}
