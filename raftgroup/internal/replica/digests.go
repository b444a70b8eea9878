package replica

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/snapshot"
)

const (
	// digestWait is how long a finished snapshot waits for the digests of other copies.
	digestWait = 5 * time.Second
	// digestRetry is the first wait before a digest is proposed again.
	digestRetry = 500 * time.Millisecond
)

// digestVoter proposes a subscription's digests, and tells it the verdicts. See package divergence.
type digestVoter struct {
	proposed  uint64 // index of the newest digest that was proposed
	proposing retry
	level     levelRequest
	givenUp   uint64               // digests up to this index are not proposed: the group has older nodes
	outvoted  bool                 // outlives the session
	tied      bool                 // likewise
	reported  *api.DivergenceError // nil: all copies agree
}

// pending returns the digests that are to be proposed.
func (v *digestVoter) pending(sub *Session, st *grouplog.State) (votes []divergence.Vote) {
	for _, vote := range sub.port.Digests() {
		if vote.Session != sub.prop.Session || vote.Index <= v.givenUp || st.Deleted || !st.Digests.Accepts(vote.Session, vote.Index) {
			continue
		}
		vote.Discounted = v.outvoted
		switch {
		case st.NeedsWitness(vote.Session):
			found, agreeing := st.Digests.Witnesses(vote, st.IsLive)
			if !found {
				continue
			}
			vote.Discounted = !agreeing
		case v.tied && !st.Digests.IsTied(vote.Session): // the tally knows only the session before
			vote.Discounted = true
		}
		votes = append(votes, vote)
	}
	return votes
}

func (v *digestVoter) tick(g *Replica, sub *Session) {
	if len(sub.port.Digests()) == 0 {
		return
	}
	v.report(sub, g.state)
	votes := v.pending(sub, g.state)
	if len(votes) == 0 || g.lead == raft.None {
		return
	}
	newest := votes[len(votes)-1].Index
	if g.state.Level < grouplog.KindDigest.Level() {
		if blocked := v.level.raise(g, grouplog.KindDigest.Level()); blocked != nil {
			v.givenUp = newest
			sub.Report(fmt.Errorf("digests are not compared: %w", blocked))
		}
		return
	}
	if newest != v.proposed {
		v.proposed, v.proposing = newest, retry{}
	}
	if v.proposing.isDue(g.now, digestRetry) {
		v.proposing.tried(g.now)
		for _, vote := range votes {
			proposeOrRetry(g, grouplog.KindDigest, vote.Encode())
		}
	}
}

// report sends the subscription an error when the suspects have changed.
func (v *digestVoter) report(sub *Session, st *grouplog.State) {
	suspect, own := st.Digests.Suspects()[sub.prop.Session]
	if own || st.Digests.Agrees(sub.prop.Session) {
		v.outvoted, v.tied = suspect.Outvoted, own && !suspect.Outvoted
	}
	before, now := v.reported, divergenceOf(st)
	if v.reported = now; now == nil {
		return
	}
	now.Own = own
	if before == nil || before.Own != own || !slices.Equal(before.Outvoted, now.Outvoted) || !slices.Equal(before.Tied, now.Tied) {
		theirs := divergenceOf(st) // the receiver may change it
		theirs.Own = own
		sub.Report(theirs)
	}
}

// digestCheck holds back the announcement of a snapshot until its producer's digest is compared.
type digestCheck struct {
	votedAt time.Time
}

// newDigestCheck returns nil if the snapshot's producer has no digest for it.
func newDigestCheck(g *Replica, ref snapshot.Ref) *digestCheck {
	for _, sub := range g.sessions.subs {
		if slices.ContainsFunc(sub.port.Digests(), func(v divergence.Vote) bool { return v.Session == ref.Maker && v.Index == ref.Index }) {
			return &digestCheck{}
		}
	}
	return nil
}

// verdict says whether the snapshot has to wait, and otherwise whether it may be announced.
func (c *digestCheck) verdict(g *Replica, ref snapshot.Ref) (wait, ok bool) {
	st, producer := g.state, g.sessions.bySession[ref.Maker]
	switch {
	case c == nil || producer != nil && producer.voter.givenUp >= ref.Index:
		return false, true
	case !st.Digests.HasVoted(ref.Maker, ref.Index):
		return producer != nil && st.Digests.Accepts(ref.Maker, ref.Index) && !st.NeedsWitness(ref.Maker), false
	}
	sched.TrackSince(&c.votedAt, g.lead != raft.None, g.now) // nobody can vote without a leader
	patient := c.votedAt.IsZero() || g.now.Sub(c.votedAt) < digestWait
	return patient && st.AwaitsDigests(ref.Index), !st.Digests.Rejects(ref.Maker, ref.Index) && !st.NeedsWitness(ref.Maker)
}

// divergenceOf describes the suspects among a state's live sessions, or returns nil if there are none.
func divergenceOf(st *grouplog.State) *api.DivergenceError {
	suspects := st.Digests.Suspects()
	if len(suspects) == 0 {
		return nil
	}
	e := &api.DivergenceError{Structure: st.Group.Structure, SnapshotDisputed: st.IsSnapshotDisputed()}
	for _, s := range st.Sessions.Live {
		suspect, accused := suspects[s.ID]
		e.Index = max(e.Index, suspect.Index)
		switch {
		case suspect.Outvoted:
			e.Outvoted = append(e.Outvoted, s.Node.String())
		case accused:
			e.Tied = append(e.Tied, s.Node.String())
		case st.Digests.Agrees(s.ID):
			e.Agreeing = append(e.Agreeing, s.Node.String())
		}
	}
	if e.Index == 0 {
		return nil
	}
	for _, nodes := range []*[]string{&e.Outvoted, &e.Tied, &e.Agreeing} {
		slices.Sort(*nodes)
		*nodes = slices.Compact(*nodes)
	}
	return e
}
