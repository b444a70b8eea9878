package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/snapshot"
)

// This file is a replica's side of package takesnapshot. Only the caller's repeated RPCs drive its invitation. No tick
// does, so nothing is proposed once the caller has gone, and the group can quiesce. See also claim.go.

// stallLimit is how long an invited subscriber may neither take changes nor work on a snapshot.
const stallLimit = 10 * time.Second

var (
	errStalled     = fmt.Errorf("it has made no progress for %v", stallLimit)
	errUnconfirmed = errors.New("the digests of the other copies do not confirm its state")
)

// ServeTakeSnapshot answers a caller of TakeSnapshot. It runs outside the step.
func (g *Replica) ServeTakeSnapshot(ctx context.Context, req *grouppb.TakeSnapshotRequest) (*grouppb.TakeSnapshotResponse, error) {
	if req.DropThrough != 0 {
		return g.serveDrop(ctx, req)
	}
	if req.Session == 0 {
		if err := g.awaitCommitted(ctx); err != nil {
			return nil, err
		}
	}
	return Ask(ctx, g, takeSnapshotQuery{req})
}

// takeSnapshotQuery describes the group if Session is 0, and otherwise invites that session.
type takeSnapshotQuery struct{ *grouppb.TakeSnapshotRequest }

func (q takeSnapshotQuery) serve(g *Replica, reply func(*grouppb.TakeSnapshotResponse, error)) {
	st := g.state
	switch {
	case g.health.HasFailed():
		reply(nil, g.health.Err())
		return
	case !g.isRunning() || st.Deleted:
		reply(nil, fmt.Errorf("%w: the replica does not run", api.ErrBusy))
		return
	}
	resp := &grouppb.TakeSnapshotResponse{
		Birth: g.key.Incarnation.Birth, Recovery: g.key.Incarnation.Recovery, Index: st.Index, Commits: st.Commits,
		Announced: grouplog.EncodeRef(st.Announced.Ref), Disputed: g.store.dispute.Holds(st), Held: grouplog.EncodeRef(g.snaps.Held()),
	}
	if q.Session == 0 {
		listParticipants(st, resp)
		reply(resp, nil)
		return
	}
	reply(resp, q.invite(g, resp))
}

func listParticipants(st *grouplog.State, resp *grouppb.TakeSnapshotResponse) {
	for _, node := range hostenv.NodesOf(st.Members) {
		resp.Members = append(resp.Members, node[:])
	}
	for _, s := range st.Sessions.Sorted() {
		if !s.IsProxy() {
			resp.Subscribers = append(resp.Subscribers, &grouppb.TakeSnapshotResponse_Subscriber{Session: s.ID, Node: slices.Clone(s.Node[:])})
		}
	}
}

// invite puts a refusal into resp. An error says that the replica cannot bring the invitation to its subscriber at present.
func (q takeSnapshotQuery) invite(g *Replica, resp *grouppb.TakeSnapshotResponse) (err error) {
	sub, held := g.sessions.bySession[q.Session], g.snaps.Held()
	switch {
	case held.Commits >= q.Commits && held.Index > q.Disputed: // the caller sees that in resp
	case !g.health.MayWrite():
		resp.Refusal = fmt.Sprint("its replica cannot write: ", g.health.WriteError())
	case g.lead == raft.None || g.state.Index < q.After:
		err = fmt.Errorf("%w: its replica has no leader, or lags", api.ErrBusy)
	case g.state.Digests.IsOutvoted(q.Session) || g.state.NeedsWitness(q.Session):
		resp.Refusal = errUnconfirmed.Error()
	case sub != nil && !sub.finished:
		resp.Refusal, err = sub.invite(g, q.After, sub.port.Invite)
	case !g.isPublishing(q.Session):
		resp.Refusal, resp.Ended = "its subscription has ended", true
	}
	return err
}

// isPublishing reports whether a snapshot that a session here has stored is about to be announced or held.
func (g *Replica) isPublishing(session uint64) bool {
	awaitsAnnouncement := g.snaps.Unannounced().Maker == session
	announced := g.state.Announced.Ref
	awaitsAdoption := announced.Maker == session && announced.Index > g.snaps.Held().Index
	return awaitsAnnouncement || awaitsAdoption && g.snaps.FetchError() == nil
}

// invitation is the step's part of a subscription.Invitation. Concurrent callers share it.
type invitation struct {
	*subscription.Invitation
	after      uint64 // the applied index when it was opened
	entry      uint64 // index of the first entry that invites the session since then; 0: none is applied
	stored     bool   // the snapshot's file is complete
	proposing  retry.Backoff
	progress   uint64 // Port.Progress at progressAt
	progressAt time.Time
}

// invite advances the session's invitation for a caller that needs a snapshot after an index.
//
// An invitation that was opened before that index belongs to an earlier call. Its snapshot may still suffice, so it
// runs to its end first. But its refusal says nothing about the subscriber now, so a new invitation follows it.
func (s *Session) invite(g *Replica, after uint64, open func(uint64, time.Time) *subscription.Invitation) (refusal string, _ error) {
	if s.invitation == nil || s.invitation.isSpent(g, s.prop.Session, after) {
		s.invitation = &invitation{Invitation: open(g.state.Index, g.now), after: g.state.Index, progressAt: g.now}
	}
	inv := s.invitation
	inv.Renew(g.now)
	if inv.entry == 0 && inv.Status(g.now).Stage == subscription.InvitationOpen {
		return "", inv.propose(g, s)
	}
	if cause := inv.checkProgress(g, s); cause != nil {
		inv.Refuse(cause)
	}
	if inv.after < after {
		return "", nil
	}
	return inv.Status(g.now).Refusal, nil
}

func (inv *invitation) isSpent(g *Replica, session, after uint64) bool {
	stage := inv.Status(g.now).Stage
	hasEnded := stage == subscription.InvitationRefused || inv.stored && !g.isPublishing(session)
	return stage == subscription.InvitationLapsed || hasEnded && inv.after < after
}

// propose waits for a snapshot in progress, during which the subscriber would skip the entry.
func (inv *invitation) propose(g *Replica, s *Session) error {
	if s.port.IsProducing() {
		return nil
	}
	if inv.proposing.Take(g.now, openRetry) {
		proposeOrRetry(g, grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Invited: s.prop.Session})
	}
	return fmt.Errorf("%w: its replica has not committed the invitation", api.ErrBusy)
}

// checkProgress returns why the invitation will lead to no snapshot, or nil.
func (inv *invitation) checkProgress(g *Replica, s *Session) error {
	index, progress := inv.Status(g.now).Index, s.port.Progress()
	if inv.stored {
		switch {
		case g.isPublishing(s.prop.Session):
			inv.progressAt = g.now
		case g.state.Announced.Ref.Index < index:
			return errUnconfirmed // the keeper has discarded it
		}
	} else if isDelayed := g.cursor.visible() < inv.entry; isDelayed || s.port.IsProducing() || progress != inv.progress {
		inv.progress, inv.progressAt = progress, g.now
	}
	if g.now.Sub(inv.progressAt) >= stallLimit {
		return errStalled
	}
	return nil
}

// onInvited follows an applied entry that invites a session.
func (ss *sessions) onInvited(o *grouplog.Outcome, now time.Time) {
	if s := ss.bySession[o.Invited]; s != nil && s.invitation != nil && s.invitation.entry == 0 {
		s.invitation.entry, s.invitation.progressAt = o.Index, now
	}
}

// noteStored reports whether a snapshot that was just stored is that of an invitation.
func (ss *sessions) noteStored(ref snapshot.Ref, now time.Time) (isInvited bool) {
	s := ss.bySession[ref.Maker]
	if s == nil || s.invitation == nil || s.invitation.Status(now).Index != ref.Index {
		return false
	}
	s.invitation.stored, s.invitation.progressAt = true, now
	return true
}
