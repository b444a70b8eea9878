package catalog

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// sweepsPerPatience is how often, within the patience, the sweeper looks.
	sweepsPerPatience = 10
	// firstSweepShare is how much sooner the first sweep comes, so that short-lived processes free space too.
	firstSweepShare = 16
	// settledAtOnce is how many prepared replicas are settled at the same time. Each
	// takes a round trip and a commit of the catalog, and while that does not
	// answer, retries of births leave hundreds behind: one after the other, a birth
	// that did come about would wait for minutes behind those that did not.
	settledAtOnce = 16
	// askEvery is how many patiences pass between two questions about one
	// replica that has no leader, or about one structure that is waited for.
	askEvery = 3
	// doubtEvery is how many patiences pass between two questions about all groups that
	// are led here: an operator may have given up one that was merely cut off, and
	// nobody tells its leader.
	doubtEvery = 60
	// perSweep bounds what a sweep asks in vain, and what it tells: a node that has lost the
	// leaders of thousands of groups does not ask about all at once.
	perSweep = 32
)

// sweeper periodically reconciles the replicas on this node with the catalog.
type sweeper struct {
	*env
	// ctx is that of env, pinned to the timeline in which the present sweep began. sweepLoop owns it.
	ctx        context.Context
	follower   *follower
	client     *client
	creator    *creator
	duplicates duplicateGroups
}

// sweepLoop finds out, every now and then, about replicas here whose fate others have
// decided: those of groups that were rebuilt elsewhere, those that were prepared for a
// birth and left alone, and those of structures that were deleted.
func (sw *sweeper) sweepLoop() {
	seen, groups := make(map[api.Token]time.Time), newSweepState()
	timeline, _ := sw.timeline()
	often := max(sw.cfg.Patience/sweepsPerPatience, time.Millisecond)
	for wait := max(often/firstSweepShare, time.Millisecond); sw.pause(sw.ctx, wait); {
		if now, _ := sw.timeline(); now != timeline {
			timeline, groups = now, newSweepState()
		}
		sw.ctx = context.WithValue(sw.env.ctx, timelineKey{}, timeline)
		sw.yieldToRebuilt()
		err := sw.sweepPrepared(seen)
		if err == nil {
			err = sw.sweepGroups(groups)
		}
		if err == nil {
			wait = min(2*wait, often)
			continue
		}
		wait = min(2*wait, max(sw.cfg.Patience, often))
		if sw.ctx.Err() == nil {
			sw.log.Warn("what is prepared, and what may be deleted, is left: the catalog does not answer", "prepared", len(seen), "error", err)
		}
	}
}

// sweepPrepared settles prepared replicas whose creator has been silent for the
// patience. It counts from when this process first saw a replica, which seen has, and not
// from its creation: so a clock that was set back keeps none for ever, and a node that was
// down for a while gives the creator time. One that cannot be settled, as on a disk that
// has failed, has its next turn after as long. The error is that of a catalog which does
// not answer: then the rest has to wait too.
func (sw *sweeper) sweepPrepared(seen map[api.Token]time.Time) error {
	now := sw.cfg.Clock.Now()
	prepared := sw.cfg.Engine.Prepared()
	present := make(map[api.Token]bool, len(prepared))
	for _, p := range prepared {
		present[p.Genesis.Token] = true
	}
	maps.DeleteFunc(seen, func(t api.Token, _ time.Time) bool { return !present[t] })
	var due []api.Genesis
	for _, p := range prepared {
		since, ok := seen[p.Genesis.Token]
		if !ok {
			seen[p.Genesis.Token] = now
			continue
		}
		if now.Sub(since) < sw.cfg.Patience || sw.creator.busyWith(p.Genesis.Token) {
			continue
		}
		seen[p.Genesis.Token] = now
		due = append(due, p.Genesis)
	}
	for some := range slices.Chunk(due, settledAtOnce) {
		if err := sw.settleAll(some); err != nil {
			return err
		}
	}
	return nil
}

// settleAll settles some at the same time. The error is that of a catalog which
// does not answer.
func (sw *sweeper) settleAll(some []api.Genesis) error {
	errs := make([]error, len(some))
	sw.atOnce(len(some), func(i int) { errs[i] = sw.settle(some[i]) })
	for i, err := range errs {
		switch {
		case errors.Is(err, ErrCatalogUnavailable), errors.Is(err, ErrClosed):
			return err
		case err != nil:
			sw.log.Error("prepared replica not settled", "structure", some[i].Group.Structure.String(), "error", err)
		}
	}
	return nil
}

// busyWith reports whether a birth of this process is under way with a token.
func (cr *creator) busyWith(t api.Token) bool {
	_, ok := cr.active.Load(t)
	return ok
}

// settle has the catalog decide about a prepared replica: a token that has a
// record has won, any other is abandoned, and can never win from then on.
func (sw *sweeper) settle(genesis api.Genesis) error {
	structure := genesis.Group.Structure
	ctx, cancel := sw.tasks.Within(sw.ctx, 2*sw.cfg.CallTimeout)
	defer cancel()
	res, err := sw.client.command(ctx, abandonCommand{structure: structure, token: genesis.Token})
	if err != nil {
		return err
	}
	log := sw.log.With("structure", structure.String(), "outcome", res.Outcome.String())
	switch {
	case res.Outcome == Created && !maps.Equal(res.Record.Members, genesis.Members):
		// Never started, so removing it is safe; starting it would not be.
		log.Error("prepared replica disagrees with its record about the first members; it is removed")
		return sw.cfg.Engine.DiscardPrepared(ctx, genesis.Token)
	case res.Outcome == Created && res.Record.Incarnation.Recovery > 0:
		log.Info("prepared replica is of a group that was rebuilt since; it is removed")
		return sw.cfg.Engine.DiscardPrepared(ctx, genesis.Token)
	case res.Outcome == Created:
		log.Info("starting a prepared replica whose creator did not", "birth", res.Record.Incarnation.Birth)
		return sw.cfg.Engine.StartPrepared(ctx, genesis.Token, res.Record.Incarnation)
	case res.Outcome == Abandoned:
		log.Info("removing a prepared replica whose birth came to nothing")
		return sw.cfg.Engine.DiscardPrepared(ctx, genesis.Token)
	}
	return fmt.Errorf("%w: abandon came to %s", ErrInvalid, res.Outcome)
}

// sweepState is what sweepGroups remembers between two sweeps: bounded by what this node
// hosts and waits for.
type sweepState struct {
	ended       map[id.Group]*endedGroup           // groups here that were deleted
	alone       map[id.Group]time.Time             // it knows no leader: when to ask about it
	waiting     map[id.Structure]time.Time         // it is waited for: when to ask about it
	described   map[id.Structure]*knownDescription // what the catalog knows of groups that are led here
	doubted     time.Time                          // when described was last emptied, so that all is asked anew
	refused     map[id.Group]time.Time             // when the catalog said that a group which is led here is deleted
	catalog     id.Incarnation                     // the newest one heard of: described holds for it alone
	unconfirmed map[id.Structure]bool              // what the rebuilt catalog has to be told by a commit
	budget      int                                // of commits and hints left for this sweep
	news        uint64                             // of the engine, as of the last sweep
	outdated    bool                               // the catalog's replica here had no leader in the last sweep
	settled     bool                               // it found nothing to do, or to wait for
	sweeps      uint64                             // so far: knownDescription.sweep is of the last that saw it led here
}

func newSweepState() *sweepState {
	return &sweepState{
		ended: make(map[id.Group]*endedGroup), alone: make(map[id.Group]time.Time),
		waiting: make(map[id.Structure]time.Time), described: make(map[id.Structure]*knownDescription),
		refused: make(map[id.Group]time.Time), unconfirmed: make(map[id.Structure]bool),
	}
}

// sweepGroups removes what was deleted, asks the catalog about what may have been, and
// describes to it what is led here. The error is that of a catalog which does not answer.
// It may look at ten thousand replicas that do nothing, every second: so it allocates
// nothing for one that is as it should be, and does not even look while there are no news.
func (sw *sweeper) sweepGroups(st *sweepState) error {
	now, news := sw.cfg.Clock.Now(), sw.cfg.Engine.News() // before the statuses, which may have more
	// The catalog's own subscription waits on every node without a replica of it; and it has no record.
	waiting := slices.DeleteFunc(sw.cfg.Engine.Waiting(), func(w id.Structure) bool { return w == ID })
	aside := slices.DeleteFunc(sw.cfg.Engine.SetAside(), func(g id.Group) bool { return g.Structure == ID })
	quiet := len(waiting)+len(aside) == 0
	if st.doubted.IsZero() {
		st.doubted = now // there is nothing to doubt yet
	}
	if st.budget > 0 && now.Sub(st.doubted) >= doubtEvery*sw.cfg.Patience { // else the last round still goes on
		clear(st.described)
		st.doubted, st.settled = now, false
	}
	if quiet && st.settled && st.news == news && !sw.catalogReborn(st) {
		return nil
	}
	st.budget, st.news, st.settled = perSweep, news, quiet
	err := sw.lookAtAll(st, now, waiting, aside)
	sw.duplicates.retain(st)
	if err != nil || st.pending() {
		st.settled = false
	}
	return err
}

// pending reports whether something has a time at which it is due.
func (st *sweepState) pending() bool {
	return len(st.ended)+len(st.alone)+len(st.waiting)+len(st.refused) > 0
}

func (sw *sweeper) lookAtAll(st *sweepState, now time.Time, waiting []id.Structure, aside []id.Group) error {
	groups := sw.cfg.Engine.Statuses()
	st.forget(groups)
	var catalog id.Incarnation // of the replica of the catalog here
	var alone []id.Group       // nobody leads them, as far as is known here
	var ended []*api.GroupStatus
	led := make(map[id.Group]bool)
	outdated := false
	for g := range groups {
		switch {
		case g.Group.Incarnation.Birth == 0:
		case g.Group.Structure == ID:
			if catalog.Less(g.Group.Incarnation) {
				catalog, outdated = g.Group.Incarnation, g.Leader == 0
			}
		case g.Deleted:
			st.settled, ended = false, append(ended, g)
		case g.Leader == 0 || g.Leaderless:
			alone = append(alone, g.Group)
			if g.DiskFull { // it cannot receive its group's deletion, which may be meant to free this disk
				st.askBy(g.Group, now.Add(sw.cfg.Patience/sweepsPerPatience))
			}
		case len(aside) > 0:
			led[g.Group] = true
		}
	}
	if st.outdated && !outdated {
		clear(st.described)                                         // that replica may have confirmed groups whose deletion it had missed
		st.askAgainBy(now.Add(sw.cfg.Patience / sweepsPerPatience)) // and denied others; it catches up until then
	}
	st.outdated = outdated
	if err := sw.finishDeletions(st, ended, now); err != nil {
		return err
	}
	aside = slices.DeleteFunc(aside, func(g id.Group) bool { return led[g] }) // it has another replica here, which does well
	leaderless := due(st.alone, append(alone, aside...), now, sw.cfg.Patience, askEvery*sw.cfg.Patience)
	if err := checkAll(sw, leaderless, sw.checkLeaderless, structureOf); err != nil {
		st.askAgainBy(now)
		return err
	}
	// Just after a deletion, gossip still names holders, so a caller of Open waits here for its ErrDeleted.
	// That first answer may come from a holder that has yet to apply the deletion, so the next follows soon.
	awaited := due(st.waiting, waiting, now, 0, sw.cfg.Patience)
	if err := checkAll(sw, awaited, sw.checkAwaited, func(w id.Structure) id.Structure { return w }); err != nil {
		return err
	}
	return sw.describeAll(st, groups, catalog)
}

// askAgainBy brings the questions about leaderless replicas forward, since this node was cut off from the catalog.
func (st *sweepState) askAgainBy(when time.Time) {
	for g := range st.alone {
		st.askBy(g, when)
	}
}

// askBy has the next question about a leaderless replica asked at a time, or earlier.
func (st *sweepState) askBy(g id.Group, when time.Time) {
	if at, known := st.alone[g]; !known || at.After(when) {
		st.alone[g] = when
	}
}

func structureOf(g id.Group) id.Structure { return g.Structure }

// checkAll checks a chunk at the same time, so that they share syncs, and the next one if any was deleted: such
// questions are not asked again. The error is that of a catalog which does not answer.
func checkAll[K any](sw *sweeper, chunks iter.Seq[[]K], check func(K) (deleted bool, err error), about func(K) id.Structure) error {
	for some := range chunks {
		deleted, errs := make([]bool, len(some)), make([]error, len(some))
		sw.atOnce(len(some), func(i int) { deleted[i], errs[i] = check(some[i]) })
		for i, err := range errs {
			if err := sw.sweepError(err, about(some[i])); err != nil {
				return err
			}
		}
		if !slices.Contains(deleted, true) {
			break
		}
	}
	return nil
}

// due yields which of all to ask about now, longest overdue first, perSweep at a time and marksPerSweep at most.
// A new key is due after first, but no sooner than at the next sweep. A yielded key is due after again.
// at holds these times, and forgets the keys that have left all.
func due[K comparable](at map[K]time.Time, all []K, now time.Time, first, again time.Duration) iter.Seq[[]K] {
	present := make(map[K]bool, len(all))
	var turn []K
	for _, k := range all {
		if present[k] { // a replica, and a copy that was set aside
			continue
		}
		present[k] = true
		if when, ok := at[k]; !ok {
			at[k] = now.Add(first)
		} else if !now.Before(when) {
			turn = append(turn, k)
		}
	}
	maps.DeleteFunc(at, func(k K, _ time.Time) bool { return !present[k] })
	slices.SortStableFunc(turn, func(a, b K) int { return at[a].Compare(at[b]) })
	return func(yield func([]K) bool) {
		for some := range slices.Chunk(turn[:min(len(turn), marksPerSweep)], perSweep) {
			for _, k := range some {
				at[k] = now.Add(again)
			}
			if !yield(some) {
				return
			}
		}
	}
}

// forget drops what is not here any more. Most of it is empty most of the time,
// and then costs nothing.
func (st *sweepState) forget(groups iter.Seq[*api.GroupStatus]) {
	if len(st.ended)+len(st.refused)+len(st.unconfirmed) == 0 {
		return
	}
	here, hosted := make(map[id.Group]bool), make(map[id.Structure]bool)
	for g := range groups {
		if _, refused := st.refused[g.Group]; refused || st.ended[g.Group] != nil || st.unconfirmed[g.Group.Structure] {
			here[g.Group], hosted[g.Group.Structure] = true, true
		}
	}
	maps.DeleteFunc(st.ended, func(g id.Group, _ *endedGroup) bool { return !here[g] })
	maps.DeleteFunc(st.refused, func(g id.Group, _ time.Time) bool { return !here[g] })
	maps.DeleteFunc(st.unconfirmed, func(w id.Structure, _ bool) bool { return !hosted[w] })
}

// sweepError passes on only the error that ends a sweep.
func (e *env) sweepError(err error, about id.Structure) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrCatalogUnavailable), errors.Is(err, ErrClosed):
		return err
	}
	e.log.Error("replica of a structure that may be deleted is left for now", "structure", about.String(), "error", err)
	return nil
}
