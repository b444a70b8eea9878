package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// How a node gets rid of replicas of what was deleted, also if it was away.
//
// A group ends by its own log. But whoever applies the end and removes its
// replica cannot tell the others any more, and the last ones may be left
// without a quorum that could commit it for them. So a node first has the
// catalog's record marked, for good, and removes its replica after that; the
// leader stays a little longer, to tell whom it can. A replica that has known no
// leader for a while, and a subscription that has waited for a replica for a
// while, ask the catalog. What the catalog says is a commit; that gossip does
// not name a structure any more means nothing here.

// consumerPatience is how many patiences the replica of a deleted structure stays for
// subscriptions that have not been handed everything yet.
const consumerPatience = 6

// DeleteRecord deletes the incarnation that a record describes, and spares any later one: its group commits its end,
// then the record is marked. The replicas go by themselves, everywhere. Deleting what is
// deleted changes nothing. It waits until both are done or ctx ends; then the
// structure may be deleted or not, but is never half so: what has ended by its
// own log is marked by the nodes that hold it. ErrCatalogUnavailable says that the catalog did not answer;
// without a quorum of the group itself, the error is the engine's.
func (s *Service) DeleteRecord(ctx context.Context, rec Record) error {
	structure := rec.Structure
	ctx, cancel := s.within(s.pin(ctx))
	defer cancel()
	for {
		attempt, done := s.tasks.Within(ctx, 2*s.cfg.CallTimeout)
		ttl, err := s.cfg.Engine.EndGroup(attempt, structure, rec.Incarnation.Birth, rec.Nodes()...)
		done()
		if err == nil {
			return s.markDeleted(ctx, structure, rec.Incarnation.Birth, s.endedLeases(ttl))
		}
		if s.ctx.Err() != nil {
			return ErrClosed
		}
		// The group may be gone already, and its answer lost with it.
		short, done := s.tasks.Within(s.ctx, s.cfg.CallTimeout)
		now, _, lerr := s.lookup(short, structure)
		done()
		switch {
		case lerr == nil && (now.Incarnation.Birth > rec.Incarnation.Birth || (now.Incarnation.Birth == rec.Incarnation.Birth && now.Deleted != 0)):
			return nil
		case ctx.Err() != nil:
			return err
		}
	}
}

// endedHere returns the status of the replica here if it has applied the deletion of a record's group, or nil.
func (e *env) endedHere(rec Record) *api.GroupStatus {
	for g := range e.cfg.Engine.Statuses() {
		if g.Deleted && g.Group == rec.Group() {
			return g
		}
	}
	return nil
}

// endedGroup is a group that was deleted, and has a replica here.
type endedGroup struct {
	seen   time.Time     // by the last sweep
	lasted time.Duration // since this process saw it first, without the time that it stood still: its consumers did too
	marked bool          // the catalog knows of the deletion
}

// marksPerSweep bounds the questions of a sweep that may find the mark of a deletion.
const marksPerSweep = 32 * perSweep

// findMarks notes which groups have ended, and of which the catalog knows that already. It mostly does,
// from who has deleted them; and a program may delete many more than a sweep may commit.
func (sw *sweeper) findMarks(st *sweepState, groups []*api.GroupStatus, now time.Time) error {
	var open []id.Group
	for _, g := range groups {
		if st.ended[g.Group] == nil {
			st.ended[g.Group] = &endedGroup{seen: now}
		}
		ended := st.ended[g.Group]
		ended.seen, ended.lasted = now, ended.lasted+min(now.Sub(ended.seen), 2*sw.cfg.Patience)
		if !ended.marked && len(open) < marksPerSweep {
			open = append(open, g.Group)
		}
	}
	if len(open) == 0 {
		return nil
	}
	// One commit tells which life the catalog is in: a holder of an earlier one may have marks that it has lost.
	ctx, cancel := sw.tasks.Within(sw.ctx, 2*sw.cfg.CallTimeout)
	reached, err := sw.client.command(ctx, barrierCommand{open[0].Structure})
	cancel()
	if err != nil {
		return sw.sweepError(err, open[0].Structure)
	}
	for some := range slices.Chunk(open, perSweep) {
		errs := make([]error, len(some))
		ctx, cancel := sw.tasks.Within(sw.ctx, 2*sw.cfg.CallTimeout)
		sw.atOnce(len(some), func(i int) {
			rec, index, err := sw.client.lookup(ctx, some[i].Structure)
			errs[i], st.ended[some[i]].marked = err, index+recoveryGap/2 > reached.Index && rec.Ends(some[i].Incarnation.Birth)
		})
		cancel()
		for i, err := range errs {
			if err := sw.sweepError(err, some[i].Structure); err != nil {
				return err
			}
		}
	}
	return nil
}

// finishDeletions is finishDeletion for all groups here that have ended, and removes the replicas that
// may go. The error is that of a catalog which does not answer.
func (sw *sweeper) finishDeletions(st *sweepState, groups []*api.GroupStatus, now time.Time) error {
	silent := sw.findMarks(st, groups, now)
	var done []id.Group
	for _, g := range groups {
		if silent != nil && !st.ended[g.Group].marked { // the others may give back the room that the catalog lacks
			continue
		}
		mayGo, err := sw.finishDeletion(st, g)
		if mayGo {
			done = append(done, g.Group)
		}
		silent = cmp.Or(silent, sw.sweepError(err, g.Group.Structure))
	}
	remove := func(g id.Group) (bool, error) {
		ctx, cancel := sw.tasks.Within(sw.ctx, 2*sw.cfg.CallTimeout)
		defer cancel()
		return true, sw.removeEnded(ctx, g)
	}
	return cmp.Or(checkAll(sw, slices.Chunk(done, perSweep), remove, structureOf), silent)
}

// finishDeletion marks the record of a group that has ended, and reports whether nobody needs
// the replica here any more.
func (sw *sweeper) finishDeletion(st *sweepState, g *api.GroupStatus) (bool, error) {
	ended := st.ended[g.Group]
	ctx, cancel := sw.tasks.Within(sw.ctx, 2*sw.cfg.CallTimeout)
	defer cancel()
	if !ended.marked {
		if ended.lasted == 0 { // who has deleted it is about to tell the catalog
			return false, nil
		}
		if st.budget--; st.budget < 0 {
			return false, nil
		}
		leases := sw.endedLeases(g.LeaseTTL)
		err := sw.client.markDeleted(ctx, g.Group.Structure, g.Group.Incarnation.Birth, leases)
		if errors.Is(err, ErrUnknown) {
			// A rebuilt catalog that has lost the birth: it has to know both.
			if err = sw.client.Describe(ctx, g.Group, g.Applied, memberHint(g), g.Options); err == nil {
				err = sw.client.markDeleted(ctx, g.Group.Structure, g.Group.Incarnation.Birth, leases)
			}
		}
		if err != nil {
			return false, err
		}
		ended.marked = true
	}
	if g.IsLeader && len(g.Voters)+len(g.Learners) > 1 && ended.lasted < sw.cfg.Patience {
		return false, nil
	}
	if g.Subscriptions > 0 && ended.lasted < consumerPatience*sw.cfg.Patience {
		return false, nil
	}
	return true, nil
}

// checkLeaderless asks the catalog about a replica that nobody leads.
func (sw *sweeper) checkLeaderless(g id.Group) (deleted bool, err error) {
	ctx, cancel := sw.tasks.Within(sw.ctx, 2*sw.cfg.CallTimeout)
	defer cancel()
	if handled, err := sw.shelveAbandoned(ctx, g); handled {
		return false, err
	}
	rec, index, err := sw.client.lookup(ctx, g.Structure)
	switch born := rec.Incarnation.Birth; {
	case err != nil:
		return false, err
	case rec.Lives() && isLater(rec.Incarnation, g.Incarnation):
		return false, sw.yieldToRecord(ctx, g, rec)
	case rec.provesEnd(g, index):
		err := sw.removeEnded(ctx, g)
		return err == nil, err
	case born > g.Incarnation.Birth:
		// The catalog was rebuilt or rolled back in between, and may have lost that this one
		// lives: that another one was born is no proof of its deletion.
		err := fmt.Errorf("group %s: %w: born at %d; kept for the operator", g, api.ErrOtherLife, born)
		sw.cfg.Engine.Warn(g, err)
		sw.duplicates.note(g, rec)
		return false, err
	}
	return false, nil
}

func (sw *sweeper) removeEnded(ctx context.Context, g id.Group) error {
	sw.log.Info("removing the replica of a structure that was deleted", "group", g.String())
	if err := sw.cfg.Engine.RemoveEnded(ctx, g); err != nil {
		return fmt.Errorf("remove the replica of a deleted structure: %w", err)
	}
	return nil
}

// checkAwaited asks the catalog about a structure that is waited for.
func (sw *sweeper) checkAwaited(w id.Structure) (deleted bool, err error) {
	ctx, cancel := sw.tasks.Within(sw.ctx, 2*sw.cfg.CallTimeout)
	defer cancel()
	rec, _, err := sw.client.lookup(ctx, w)
	if err != nil || rec.Deleted == 0 {
		return false, err
	}
	// A holder that is behind may not know of a life after the deletion.
	sw.cfg.Engine.GiveUp(w, func() bool {
		if rec, err = sw.client.Record(ctx, w); err == nil && rec.Deleted != 0 {
			rec, err = sw.client.orUnrecorded(ctx, w, rec)
		}
		if err != nil || rec.Deleted == 0 {
			return false
		}
		sw.log.Info("not waiting any more for a structure that was deleted", "structure", w.String())
		deleted = true
		return true
	})
	return deleted, err
}
