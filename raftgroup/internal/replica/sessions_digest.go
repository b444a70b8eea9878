package replica

import (
	"context"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/digestvote"
	"github.com/copycat-replication/copycat/raftgroup/internal/divergence"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/snapshot"
)

// This file acts for package digestvote. A session announces a round of digests by an invitation that asks for no
// snapshot, so a release that knows only the rounds before snapshots votes in it too.

// lastRoundStall is how long a subscription that stops waits for its last round while nothing moves.
const lastRoundStall = 2 * time.Second

// digestLog is what a replica remembers of the rounds since its snapshot.
type digestLog struct {
	divergence.Ledger
	lastRound uint64 // index of the entry that has announced it
	voidedAt  uint64 // index of the entry that has last voided the newest digest
}

// follow reports whether an applied entry has changed the newest digest. A recovery or a promotion voids it.
func (l *digestLog) follow(o *grouplog.Outcome, st *grouplog.State) (changed bool) {
	switch {
	case o.Kind == grouplog.KindRebuilt:
		return l.void(o.Index, o.Index)
	case o.Vote == nil:
		return false
	case o.Vote.IsVoid():
		return l.void(o.Vote.Index, o.Index)
	}
	return o.OK && l.Count(*o.Vote, st.Digests)
}

// void follows the entry at an index, which voids the rounds up to through.
func (l *digestLog) void(through, at uint64) (changed bool) {
	if changed = l.Void(through); changed {
		l.voidedAt = at
	}
	return changed
}

// coveredFor returns how many commits need no round from a copy whose first session opened at an index. A void digest
// is renewed only by a copy that started afterwards, because an earlier copy may compute the digest that is being replaced.
func (l *digestLog) coveredFor(firstSession uint64) (commits uint64) {
	if renews := l.Newest() == nil && firstSession > l.voidedAt; !renews {
		_, commits = l.Covers()
	}
	return commits
}

// sessionDigests is a session's part in the rounds.
type sessionDigests struct {
	schedule   digestvote.Schedule
	announcing retry.Backoff
	voiding    retry.Backoff
	seen       *subscription.DigestStatus // at the last look
	proposes   bool                       // at the last look, it had a round to announce or a digest to void

	firstSession uint64    // its replay is compared with the newest digest before this index; 0: none has opened
	openedAt     time.Time // of that session
	expects      *divergence.Committed
	isFinal      bool // expects does not change any more

	progress   uint64    // what had moved at progressAt, while it stops
	progressAt time.Time // zero: it does not stop
}

// onRound follows an applied request for a snapshot, or an invitation.
func (ss *sessions) onRound(g *Replica, o *grouplog.Outcome) {
	if !o.OK && o.Invited == 0 {
		return
	}
	g.store.digests.lastRound = o.Index
	for _, s := range ss.subs {
		s.digests.announcing = retry.Backoff{}
	}
}

// onDigest follows an applied vote, or a record that voids the earlier digests.
func (ss *sessions) onDigest(g *Replica, o *grouplog.Outcome) {
	if !g.store.digests.follow(o, g.state) {
		return
	}
	for _, s := range ss.subs {
		s.expectDigest(g)
		ss.checkDrained(g, s)
	}
}

// expectDigest tells the subscription which digest its replay must reach.
func (s *Session) expectDigest(g *Replica) {
	d, newest := &s.digests, g.store.digests.Newest()
	if d.isFinal {
		return
	}
	if d.firstSession == 0 && s.prop.Session != 0 {
		d.firstSession, d.openedAt = s.prop.Session, g.now
	}
	if isLiveRound := newest != nil && d.firstSession != 0 && newest.Index > d.firstSession; !isLiveRound {
		d.expects = newest
		s.port.Expect(newest)
	}
	if d.firstSession != 0 && digestvote.IsSettled(d.expects, g.state, g.now.Sub(d.openedAt)) {
		d.isFinal = true
		s.port.FinishExpecting()
	}
}

// tickDigests proposes what the subscription has to add to the log's digests by now.
func (s *Session) tickDigests(g *Replica) {
	status := s.port.DigestStatus()
	if status != s.digests.seen {
		s.digests.seen, g.statusDirty = status, true
	}
	if s.expectDigest(g); status.Support == subscription.DigestIrrelevant {
		return
	}
	s.voteDigests(g)
	s.planRound(g)
	isDue := s.digests.schedule.IsDue(g.now) || status.Accepted && s.mayAnnounce(g)
	if isDue && s.hasPassedLastRound(g) {
		s.announceRound(g)
	}
	s.digests.proposes = s.voidDigest(g) || isDue
}

// awaitsTick reports whether tickDigests has something to do before the next round is due.
func (s *Session) awaitsTick() bool {
	d := &s.digests
	mayStillDiffer := d.expects != nil && !d.isFinal && s.port.IsCheckingReplay()
	return d.proposes || mayStillDiffer || d.seen != s.port.DigestStatus()
}

// planRound updates the schedule. A copy that has omitted the last round makes up for it, because the copies that did
// vote may be the wrong ones.
func (s *Session) planRound(g *Replica) {
	status := s.port.DigestStatus()
	covered := max(status.Commits, g.state.Announced.Ref.Commits)
	if status.SkippedAt == 0 {
		covered = max(covered, g.store.digests.coveredFor(s.digests.firstSession))
	}
	c := digestvote.Copy{Session: s.prop.Session, Uncovered: g.state.Commits > covered && s.mayAnnounce(g), NotBefore: status.PaidAt}
	s.digests.schedule.Plan(c, g.store.digests.lastRound, g.state, g.now)
}

// mayPropose reports whether the session may add to the log's digests.
func (s *Session) mayPropose(g *Replica) bool {
	return s.prop.Session != 0 && !s.finished && !g.state.Deleted && g.health.MayWrite() && s.port.HasWholeState()
}

// mayAnnounce reports whether a round would get a vote from this copy. While a snapshot is disputed, further rounds
// would only close the one that the repair depends on.
func (s *Session) mayAnnounce(g *Replica) bool {
	support := s.port.DigestStatus().Support
	mayHaveDigest := support == subscription.DigestUntried || support == subscription.DigestPresent
	return mayHaveDigest && s.mayPropose(g) && !g.state.NeedsWitness(s.prop.Session) && !g.store.dispute.Holds(g.state)
}

// hasPassedLastRound is false while the copy may still vote in a round that the log has.
func (s *Session) hasPassedLastRound(g *Replica) bool {
	return s.port.Delivered() >= g.store.digests.lastRound && !s.port.IsCapturing()
}

func (s *Session) announceRound(g *Replica) {
	if g.lead != raft.None && s.digests.announcing.Take(g.now, openRetry) {
		proposeOrRetry(g, grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Invited: s.prop.Session, OnlyDigests: true})
	}
}

// voidDigest has a copy without a digest void the log's, and reports whether that is pending. The next version of the
// program may then compute another digest.
func (s *Session) voidDigest(g *Replica) (pending bool) {
	newest := g.store.digests.Newest()
	if newest == nil || s.port.DigestStatus().Support != subscription.DigestAbsent || !s.mayPropose(g) {
		s.digests.voiding = retry.Backoff{}
		return false
	}
	if g.lead != raft.None && s.digests.voiding.Take(g.now, openRetry) {
		proposeOrRetry(g, grouplog.KindDigest, divergence.Vote{Index: newest.Index}.Encode())
	}
	return true
}

// voteDigests tells the subscription the verdicts on the copies, and proposes its digests.
func (s *Session) voteDigests(g *Replica) {
	digests, v := s.port.Digests(), &s.voter
	if len(digests) == 0 {
		return
	}
	if diverged := v.Follow(s.prop.Session, g.state, &g.store.dispute); diverged != nil {
		g.log.Error("copies have diverged", "error", digestvote.Describe(g.state, &g.store.dispute))
		s.Report(diverged)
	}
	votes := v.Pending(digests, s.prop.Session, g.state)
	if len(votes) == 0 || g.lead == raft.None {
		return
	}
	switch newest, level := votes[len(votes)-1].Index, grouplog.KindDigest.Level(); {
	case g.state.Level < level:
		g.raiseUnsurveyed(&s.level.raising, level)
	case v.Take(newest, g.now):
		for _, vote := range votes {
			proposeOrRetry(g, grouplog.KindDigest, vote.Encode())
		}
	}
}

// awaitsLastRound advances the last round of a subscription that stops, and reports whether that is worth waiting for.
func (s *Session) awaitsLastRound(g *Replica) bool {
	if !g.isRunning() || !g.mayCommit() || g.noQuorum || !s.BeginLastRound() {
		return false
	}
	s.expectDigest(g)
	awaitsVerdict := s.port.IsCheckingReplay() && s.port.Delivered() >= s.digests.expects.Index // not for a whole replay
	if !awaitsVerdict && !s.voidDigest(g) && !s.advanceLastRound(g) {
		return false
	}
	d, progress := &s.digests, s.port.Delivered()
	isCatchingUp := progress != d.progress && progress <= max(s.Owed(), g.store.digests.lastRound)
	if d.progress = progress; isCatchingUp || d.progressAt.IsZero() {
		d.progressAt = g.now
	}
	return g.now.Sub(d.progressAt) < lastRoundStall
}

// advanceLastRound reports whether the copy's own changes lack a digest, and will get one.
func (s *Session) advanceLastRound(g *Replica) (pending bool) {
	status, log := s.port.DigestStatus(), &g.store.digests
	covered, _ := log.Covers()
	needsRound := status.Accepted || max(s.Owed(), status.Index) > max(covered, g.state.Announced.Ref.Index)
	if !needsRound || !s.mayAnnounce(g) || s.voter.IsOutvoted() {
		return false
	}
	if status.Index > s.Owed() && !status.Accepted {
		s.voteDigests(g)
		return len(s.voter.Pending(status.Votes, s.prop.Session, g.state)) > 0
	}
	isAnnounced := log.lastRound > max(s.Owed(), s.prop.Session) && !s.hasPassedLastRound(g)
	if !isAnnounced {
		s.announceRound(g)
	}
	return true
}

// lastRoundQuery asks awaitsLastRound.
type lastRoundQuery struct{ sub *subscription.Subscription }

func (q lastRoundQuery) serve(g *Replica, reply func(pending bool, err error)) {
	s := g.sessions.of(q.sub)
	reply(s != nil && s.awaitsLastRound(g), nil)
}

func (s source) AwaitLastRound(ctx context.Context, sub *subscription.Subscription) {
	_ = s.g.host.poll(ctx, s.g.host.TickInterval/4, func() bool { // the next copy's round covers the changes otherwise
		pending, _ := Ask(ctx, s.g, lastRoundQuery{sub})
		return !pending
	})
}

// setRoundAlarm has a replica that quiesces step again when a round is due.
func (ss *sessions) setRoundAlarm(g *Replica) {
	var due time.Time
	for _, s := range ss.subs {
		s.planRound(g)
		due = sched.Earlier(due, s.digests.schedule.Due())
	}
	g.host.digestRounds.Set(g, due)
}

// digestRoundDue is the request of that alarm. The step then wakes the replica, if a session has a round to announce.
type digestRoundDue struct{}

func (digestRoundDue) handle(g *Replica) {
	if !g.isRunning() {
		return
	}
	for _, s := range g.sessions.subs {
		s.tickDigests(g)
	}
	if g.sessions.isIdle(g.state) {
		g.sessions.setRoundAlarm(g)
	}
}

// describeDivergence returns nil unless copies disagree with each other, or one here with the log's digest.
func (ss *sessions) describeDivergence(g *Replica) *api.DivergenceError {
	found := digestvote.Describe(g.state, &g.store.dispute)
	for _, s := range ss.subs {
		if found == nil {
			found = s.port.DigestStatus().WrongReplay
		}
	}
	return found
}

// isAccused reports whether the producer of a snapshot has disagreed with other copies since it captured its state.
// If the producer's session has ended meanwhile, any subscription here may be the producer.
func (ss *sessions) isAccused(st *grouplog.State, ref snapshot.Ref) bool {
	sessionEnded := st == nil || !st.IsLive(ref.Maker)
	return slices.ContainsFunc(ss.subs, func(sub *Session) bool {
		mayBeProducer := sub.prop.Session == ref.Maker || sessionEnded
		return mayBeProducer && sub.voter.WasAccusedSince(ref.Index)
	})
}

// hasDigest reports whether the producer of a snapshot has a digest for it.
func (ss *sessions) hasDigest(ref snapshot.Ref) bool {
	return slices.ContainsFunc(ss.subs, func(sub *Session) bool {
		return slices.ContainsFunc(sub.port.Digests(), func(v divergence.Vote) bool { return v.Session == ref.Maker && v.Index == ref.Index })
	})
}
