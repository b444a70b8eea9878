// Package digestvote is a subscriber's side of divergence detection. Package divergence counts the votes.
package digestvote

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/snapshot"
)

const (
	// digestWait is how long a finished snapshot waits for the digests of other copies.
	digestWait = 5 * time.Second
	// digestRetry is the first wait before a digest is proposed again.
	digestRetry = 500 * time.Millisecond
)

// Voter decides which of a subscription's digests are proposed, and which verdicts it is told.
type Voter struct {
	proposed  uint64 // index of the newest digest that was proposed
	proposing retry.Backoff
	outvoted  bool                 // outlives the session
	tied      bool                 // likewise
	accusedAt uint64               // index of the newest round in which the copy was outvoted or tied
	reported  *api.DivergenceError // nil: all copies agree
}

// Pending returns those of a session's digests that are to be proposed.
func (v *Voter) Pending(digests []divergence.Vote, session uint64, st *grouplog.State) (votes []divergence.Vote) {
	for _, vote := range digests {
		if vote.Session != session || st.Deleted || !st.Digests.Accepts(vote.Session, vote.Index) {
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

// Take reports whether to propose the pending digests now. newest is the index of the last one.
func (v *Voter) Take(newest uint64, now time.Time) bool {
	if newest != v.proposed {
		v.proposed, v.proposing = newest, retry.Backoff{}
	}
	return v.proposing.Take(now, digestRetry)
}

// RetryNow ends the wait before the pending digests are proposed again.
func (v *Voter) RetryNow() { v.proposing = retry.Backoff{} }

// IsOutvoted reports whether the last verdict went against the subscription's copy.
func (v *Voter) IsOutvoted() bool { return v.outvoted }

// WasAccusedSince reports whether the subscription's copy has disagreed with others at an index, or later.
func (v *Voter) WasAccusedSince(index uint64) bool { return v.accusedAt >= index }

// Follow takes the verdicts on a session's copy. It returns an error for the subscription if the suspects have changed.
func (v *Voter) Follow(session uint64, st *grouplog.State, dispute *grouplog.Dispute) *api.DivergenceError {
	suspect, own := st.Digests.Suspects()[session]
	v.accusedAt = max(v.accusedAt, suspect.Index)
	if own || st.Digests.Agrees(session) {
		v.outvoted, v.tied = suspect.Outvoted, own && !suspect.Outvoted
	}
	before, now := v.reported, describeSuspects(st, dispute)
	if v.reported = now; now == nil {
		return nil
	}
	now.Own = own
	if before != nil && before.Own == own && slices.Equal(before.Outvoted, now.Outvoted) && slices.Equal(before.Tied, now.Tied) {
		return nil
	}
	theirs := describeSuspects(st, dispute) // the receiver may change it
	theirs.Own = own
	return theirs
}

// Check holds back the announcement of a snapshot until its producer's digest is compared.
type Check struct {
	votedAt time.Time
}

// Verdict says whether the snapshot has to wait, and otherwise whether it may be announced. c is nil if there is no
// digest for it, and producer is nil if that subscription has ended.
func (c *Check) Verdict(ref snapshot.Ref, producer *Voter, st *grouplog.State, hasLeader bool, now time.Time) (wait, ok bool) {
	switch {
	case c == nil:
		return false, true
	case st.Digests.IsClosed(ref.Index): // the later rounds have compared the same copy
		return false, producer != nil && !producer.WasAccusedSince(ref.Index) && !st.NeedsWitness(ref.Maker)
	case !st.Digests.HasVoted(ref.Maker, ref.Index):
		return producer != nil && st.Digests.Accepts(ref.Maker, ref.Index) && !st.NeedsWitness(ref.Maker), false
	}
	sched.TrackSince(&c.votedAt, hasLeader, now) // nobody can vote without a leader
	patient := c.votedAt.IsZero() || now.Sub(c.votedAt) < digestWait
	return patient && st.AwaitsDigests(ref.Index), !st.Digests.Rejects(ref.Maker, ref.Index) && !st.NeedsWitness(ref.Maker)
}

// IsSettled reports whether a copy that has waited so long need not expect further votes for a digest, which may be nil.
func IsSettled(c *divergence.Committed, st *grouplog.State, waited time.Duration) bool {
	return c == nil || waited >= digestWait || !st.AwaitsDigests(c.Index)
}

// Describe returns nil unless live copies disagree, or the adopted snapshot is disputed. A dispute outlasts the
// sessions of the suspects, because a copy that is rebuilt from that snapshot may be wrong.
func Describe(st *grouplog.State, dispute *grouplog.Dispute) *api.DivergenceError {
	e := describeSuspects(st, dispute)
	if e == nil && dispute.Holds(st) {
		return &api.DivergenceError{Structure: st.Group.Structure, Index: st.Announced.Ref.Index, SnapshotDisputed: true}
	}
	return e
}

// describeSuspects describes the suspects among a state's live sessions, or returns nil if there are none.
func describeSuspects(st *grouplog.State, dispute *grouplog.Dispute) *api.DivergenceError {
	suspects := st.Digests.Suspects()
	if len(suspects) == 0 {
		return nil
	}
	e := &api.DivergenceError{Structure: st.Group.Structure, SnapshotDisputed: dispute.Holds(st)}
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

// HasDiverged reports whether a copy that is rebuilt on a node may be wrong: its snapshot is disputed, or the last one
// there was outvoted.
func HasDiverged(st *grouplog.State, dispute *grouplog.Dispute, node id.Node) bool {
	for session, suspect := range st.Digests.Suspects() {
		if live := st.Sessions.Live[session]; suspect.Outvoted && live != nil && live.Node == node {
			return true
		}
	}
	return dispute.Holds(st)
}
