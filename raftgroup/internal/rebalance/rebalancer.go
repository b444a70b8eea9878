package rebalance

import (
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/planner"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
)

const (
	// settledInterval is the pause between two looks at a membership with nothing to be done, where
	// clocks are slow: a look takes as long as a commit does. A death, a leave or new options are noticed
	// that much later at most. It is less than silenceTime, by which a look judges them.
	settledInterval = SilenceTime / 2
	// SilenceTime is how long a replica on a live node is silent before that node
	// is asked whether it has it: longer than an election.
	SilenceTime = 5 * time.Second
	// leadElsewhereTime is for how long the lead could have been where an option wishes for it,
	// before it is handed over: a lead that swings is worse than one that stays.
	leadElsewhereTime = 30 * time.Second
	// maxMoveWait bounds how long a better spread must have been possible, where ReplaceAfter is hours for
	// maintenance. Meanwhile the group does not rest, and wishes for its lead and for fewer voters wait.
	maxMoveWait = 5 * time.Minute
	// respreadWait replaces that wait while the loss of a data center would stop the group needlessly,
	// and in a switch-over. It lets gossip report the other nodes of a data center that returns.
	respreadWait = 2 * time.Second
	// transferRetry is the pause before leadership is handed over again.
	transferRetry = 5 * time.Second
	// spareTimeout is how long nobody must have been there for a leaving voter's place
	// before a group goes on with fewer than three, unless ReplaceAfter is shorter:
	// gossip finds a live node again within a second or two. Whoever leaves waits for it.
	spareTimeout = 5 * time.Second
	// idleFactor times Config.ReplaceAfter is how long a learner that nobody
	// needs stays: subscribers come back.
	idleFactor = 5
	// misplacedTime is how long a learner that nobody needs stays where the options
	// do not allow a replica: a subscription that waits for it opens its session
	// within that.
	misplacedTime = 30 * time.Second
)

// Rebalancer brings a group's replicas to where they should be, one change at a time.
// What it holds is what the leader remembers between two looks at the membership. A new
// leader begins almost without any: each grace period is one leader's own.
type Rebalancer struct {
	origins            originTracker
	lag                lagTracker
	links              linkTracker
	crashLoops         crashLoops
	move               *move
	members            map[id.Replica]memberHealth // of those that are not well
	placements         map[id.Node]*placementRequest
	awaitsListed       bool      // a vote is to move to a listed data center
	betterSince        time.Time // since when a better spread is possible; zero: it is not
	noSpareSince       time.Time // since when nobody can take a leaving voter's place, and few would be left; zero: it is not so
	unseenSince        time.Time // since when there has always been a learner whose node gossip does not see; zero: there is none
	soleVoter          soleVoterProbe
	repairing          bool      // a voter's grace period runs, or its replacement
	wished             uint32    // voters, at the last look
	jointSince         time.Time // since when a joint change is under way; zero: none is
	leadElsewhereSince time.Time // since when the lead could be where an option wishes for it, and is not; zero: it is not so
	settledAt          time.Time // when all members were last found active, and where they should be
	waits              string
	shownMissing       map[id.Replica]api.Missing // as shown; nobody changes it
}

// Next returns the Rebalancer for this replica's next term as leader.
func (b *Rebalancer) Next() Rebalancer { return Rebalancer{links: b.links} }

// OnOtherLeader ends this replica's attempt to transfer leadership because of its links. A new term alone
// does not: the successor may lose its election, and this replica win the next.
func (b *Rebalancer) OnOtherLeader() { b.links.trying = false }

// Tick returns what the leader should do now. The leader calls it about twice a second.
func (b *Rebalancer) Tick(v View) []Action {
	g := pass{View: v}
	b.lag.observe(&g)
	b.crashLoops.observe(&g)
	b.origins.tick(&g, b)
	b.rebalance(&g)
	return g.actions
}

// RemoveNext looks again when a learner has been removed. Learners come as fast as the group commits,
// and hundreds may go at once: one for each Tick would be too few.
func (b *Rebalancer) RemoveNext(v View) []Action {
	g := pass{View: v}
	b.rebalance(&g)
	return g.actions
}

// Plan returns what the planner would decide by, for explanations.
func (b *Rebalancer) Plan(v View) *planner.View { return b.view(&pass{View: v}) }

// Waits says, for people, why the membership is not the desired one. It is empty if it is.
func (b *Rebalancer) Waits() string { return b.waits }

// Missing lists the members that the leader does not hear from. The caller must not change it.
func (b *Rebalancer) Missing() map[id.Replica]api.Missing { return b.shownMissing }

// HasAsked reports whether a node was asked to get a replica.
func (b *Rebalancer) HasAsked(node id.Node) bool { return b.placements[node] != nil }

// rebalance compares where the replicas are with where they should be, and does what
// follows from it.
func (b *Rebalancer) rebalance(g *pass) {
	if g.SlowClock && !g.ShutdownWaits && g.Now.Sub(b.settledAt) < settledInterval {
		return
	}
	if g.State.Options.Voters < b.wished {
		b.betterSince = time.Time{} // a move that has waited is no reason to lower the voters sooner
	}
	b.wished = g.State.Options.Voters
	v := b.view(g)
	b.detectLost(g, v)
	d := v.Decide()
	if b.lag.isSlow(g, g.Self) {
		v.ReplaceSlowLeader(&d, "the leader's disk lags behind the majority")
	} else if b.links.shouldYield(g) {
		v.ReplaceSlowLeader(&d, "the leader's links to the majority are degraded")
	}
	if d.Settled() && len(v.Active) == len(v.Members) {
		b.settledAt = g.Now
	}
	if !v.Replaces() && len(d.Place) == 0 && !grouplog.IsJoint(g.State.Conf) {
		b.forgive()
	}
	inGrace := func(r id.Replica) bool { return !v.Lost[r] && !b.members[r].goneSince.IsZero() }
	b.repairing = v.Replaces() && !d.Settled() || slices.ContainsFunc(v.Voters, inGrace)
	if !d.Grows { // else nobody has looked; and a node that refuses is asked again before the wait is over
		sched.TrackSince(&b.betterSince, d.Better, g.Now)
	}
	sched.TrackSince(&b.noSpareSince, d.NoSpare, g.Now)
	b.soleVoter.want(g, d.Sole)
	sched.TrackSince(&b.leadElsewhereSince, d.LeadElsewhere, g.Now)
	sched.TrackSince(&b.jointSince, grouplog.IsJoint(g.State.Conf), g.Now)
	b.trackIdle(g, d.Surplus)
	if !grouplog.IsJoint(g.State.Conf) { // else nothing was derived
		b.showMissing(g, v)
		b.awaitsListed = len(d.Awaited) > 0
	}
	if b.waits != d.Waits {
		b.waits = d.Waits
		g.do(PublishStatus{})
	}
	b.place(g, d.Place, d.Rescues)
	switch {
	case g.ChangePending:
		// Raft drops its leave of a joint change while the lead is handed over.
	case d.Transfer != 0:
		if g.Now.Sub(g.TransferredAt) >= transferRetry {
			g.transferLead(d.Transfer, d.Why)
			b.leadElsewhereSince = g.Now
		}
	case grouplog.IsJoint(g.State.Conf) && !g.State.Conf.GetAutoLeave():
		b.finishLeaderMove(g)
	case b.stuckJoint(g):
		// With the lead handed over, or for whatever reason, raft's own leave was
		// dropped, and it tries again only with the next entry, which may never come.
		g.Log.Info("leaving a joint membership that has stayed")
		g.do(ChangeMembers{})
	case len(d.Change) > 0:
		g.Log.Info("changing the membership", "why", d.Why, "change", d.Change)
		g.do(ChangeMembers{Changes: d.Change, StayJoint: d.StayJoint})
	}
	b.trackMove(g, &d)
}

// soleVoterProbe has a replica write an entry before it becomes the only voter: where nothing is
// written, nothing else shows that its disk hangs, and the change could be neither ended nor undone.
type soleVoterProbe struct {
	replica  id.Replica
	behind   uint64    // it has to have an entry behind this one
	wantedAt time.Time // when the change last waited for it, or was due
	wanted   bool      // at the last look, which a slow clock can put more than SilenceTime back
}

// isFor reports whether the probe is one of that replica, and for the change that is due now.
func (p *soleVoterProbe) isFor(g *pass, r id.Replica) bool {
	return p.replica == r && (p.wanted || g.Now.Sub(p.wantedAt) < SilenceTime)
}

// isAnswered reports whether a replica, which has the log up to match, has written the probe. Until
// it has, the probe does not get old: on a slow disk each new one would.
func (p *soleVoterProbe) isAnswered(g *pass, r id.Replica, match uint64) bool {
	if p.replica == r && match <= p.behind {
		p.wantedAt = g.Now
	}
	return p.isFor(g, r) && match > p.behind
}

// want begins to probe a replica, or goes on; 0: none.
func (p *soleVoterProbe) want(g *pass, r id.Replica) {
	if r == 0 {
		p.wanted = false
		return
	}
	if !p.isFor(g, r) {
		p.replica, p.behind = r, g.LastIndex
	}
	p.wantedAt, p.wanted = g.Now, true
	if g.LastIndex == p.behind {
		g.do(ProposeEmpty{})
	}
}

// stuckJoint reports whether a joint change has been under way for longer than
// the leave, which raft proposes by itself, takes.
func (b *Rebalancer) stuckJoint(g *pass) bool {
	return !b.jointSince.IsZero() && g.Now.Sub(b.jointSince) >= ChangeRetry && !g.Transferring
}

// view gathers what the planner decides by.
func (b *Rebalancer) view(g *pass) *planner.View {
	st := g.State
	v := &planner.View{
		Structure: st.Group.Structure, Self: g.Self, Conf: st.Conf, Members: st.Members, Options: st.Options, Nodes: g.Nodes, Sites: g.Sites,
		Active: map[id.Replica]bool{g.Self: true}, CaughtUp: map[id.Replica]bool{g.Self: true}, // the others mostly stay nil
		Presence:          g.Presence,
		ShutdownWaits:     g.ShutdownWaits,
		Insists:           g.Insists,
		Move:              b.wantedMove(g),
		Degraded:          g.degradedNodes(),
		WriteWaits:        func() map[id.Replica]time.Duration { return b.successorWaits(g) },
		DownVoters:        g.Config.Directory.DownVoters,
		NewDisk:           g.Config.Directory.Successor,
		MayMove:           !b.betterSince.IsZero() && g.Now.Sub(b.betterSince) >= min(g.Config.ReplaceAfter, maxMoveWait),
		LeadElsewhereLong: !b.leadElsewhereSince.IsZero() && g.Now.Sub(b.leadElsewhereSince) >= leadElsewhereTime,
		NoSpareLong:       !b.noSpareSince.IsZero() && g.Now.Sub(b.noSpareSince) >= min(g.Config.ReplaceAfter, spareTimeout),
	}
	v.MayRespread = !b.betterSince.IsZero() && g.Now.Sub(b.betterSince) >= min(g.Config.ReplaceAfter, respreadWait)
	if len(st.Options.VoterDataCenters) > 0 {
		v.IsSteady = func(node id.Node) bool { return g.Probes.Uptime(node) >= min(g.Config.ReplaceAfter, maxMoveWait) }
		v.VotingDataCenters = g.Config.Directory.VotingDataCenters
	}
	var switchOver bool
	if v.Options.PreferredDataCenter, switchOver = g.preferred(); switchOver {
		v.MayMove, v.LeadElsewhereLong = v.MayRespread, true
	}
	for _, pr := range g.Progress {
		r := pr.Replica
		active := pr.Active
		b.trackProgress(g, r, &pr, (active || r == g.Self) && pr.HasLog, g.Commit) // first: the last look may be seconds ago
		if active {
			v.Active[r] = true
			v.CaughtUp[r] = v.CaughtUp[r] || b.hasCaughtUp(g.Now, &pr)
		}
		if g.Presence != nil && pr.Match >= g.Commit {
			lazymap.Put(&v.Complete, r, true)
		}
		if b.soleVoter.isAnswered(g, r, pr.Match) {
			lazymap.Put(&v.HasWritten, r, true)
		}
	}
	b.lag.passOverSlow(g, v)
	replaceAfter := g.Config.ReplaceAfter
	for r, m := range b.members {
		learner := slices.Contains(st.Conf.GetLearners(), uint64(r))
		long := func(since time.Time, limit time.Duration) bool { return !since.IsZero() && g.Now.Sub(since) >= limit }
		unheard := !v.Active[r] && long(m.silentSince, replaceAfter)
		mark := func(in *map[id.Replica]bool, so bool) {
			if so {
				lazymap.Put(in, r, true)
			}
		}
		mark(&v.Removed, !m.goneSince.IsZero() && g.Config.Removed != nil && g.Config.Removed(st.Members[r]))
		mark(&v.Stopped, m.stopped)
		mark(&v.Absent, m.absent)
		mark(&v.Silent, !v.Active[r] && long(m.silentSince, SilenceTime))
		mark(&v.Behind, !learner && long(m.since, SilenceTime))
		mark(&v.Unreachable, !learner && unheard)
		mark(&v.Stuck, learner && (unheard || m.isStuck(g.Now)))
		mark(&v.Unserved, learner && m.unserved && m.isStuck(g.Now))
		mark(&v.UnseenLong, m.unseen && long(b.unseenSince, replaceAfter))
		mark(&v.Unneeded, !m.idleSince.IsZero() && g.Now.Sub(m.idleSince)/idleFactor >= replaceAfter) // of which five may be more than a Duration holds
		mark(&v.Misplaced, long(m.idleSince, misplacedTime))
	}
	for node, p := range b.placements {
		lazymap.Put(&v.Avoided, node, g.Now.Before(p.avoidUntil))
		lazymap.Put(&v.Retried, node, true)
		lazymap.Put(&v.Failures, node, p.failures)
		lazymap.Put(&v.Refusals, node, p.why)
		atIt := p.avoidUntil.IsZero() && p.failures == 0 && g.isGettingReplica(node)
		if r, has := st.ReplicaOn(node); (!has || b.members[r].absent) && !atIt && p.cooldowns >= maxCooldowns {
			lazymap.Put(&v.GivenUp, node, p.cooldowns)
		}
	}
	for _, node := range b.crashLoops.replaced(g) {
		lazymap.Put(&v.Avoided, node, true)
		delete(v.Retried, node) // only an active leader sees a crash loop end
	}
	if v.Internal = g.Passive; !v.Internal {
		for _, s := range st.Sessions.Live {
			lazymap.Put(&v.InUse, s.Node, true)
		}
	}
	if g.SessionsHeld {
		for _, node := range st.Members {
			lazymap.Put(&v.InUse, node, true)
		}
	}
	return v
}

// trackIdle counts for how long learners have not been needed.
func (b *Rebalancer) trackIdle(g *pass, surplus []id.Replica) {
	for r := range g.State.Members {
		m := b.members[r]
		sched.TrackSince(&m.idleSince, slices.Contains(surplus, r), g.Now)
		b.note(r, m)
	}
}

// CanRest reports whether time alone brings up nothing before a missing member is given up, except for NextRetry.
// A change of the nodes wakes the group, or has this asked again. What the status shows is as of the last look:
// nobody looks again while the group rests.
func (b *Rebalancer) CanRest(v View) bool {
	g := &pass{View: v}
	plan := b.view(g)
	for r, m := range b.shownMissing {
		if !m.Lost && (plan.Removed[r] || g.Config.SkipsReplaceAfter(v.State.Members[r], v.State)) {
			return false // since the last look
		}
		// Gossip may have reported the node's failure since the last look. The grace period has not begun then, so no
		// alarm would wake the leader to replace the member.
		live := slices.ContainsFunc(v.Nodes, func(n api.Node) bool { return n.ID == v.State.Members[r] })
		if !live && !m.Lost && m.GiveUp.IsZero() {
			return false
		}
		lazymap.Put(&plan.Lost, r, m.Lost)
	}
	d := plan.Decide()
	if b.move != nil || b.waits != d.Waits || !d.Settled() || !maps.Equal(b.missingMembers(g, plan), b.shownMissing) {
		return false
	}
	b.crashLoops.setResting(true)
	// What the next look would end: behind the rest it would seem to have lasted.
	b.forgive()
	b.awaitsListed = false
	sched.TrackSince(&b.betterSince, d.Better, g.Now)
	sched.TrackSince(&b.leadElsewhereSince, d.LeadElsewhere, g.Now)
	return true
}

// ChangeRetry is the pause before a membership change or a snapshot request
// that was not applied is proposed again.
const ChangeRetry = 2 * time.Second
