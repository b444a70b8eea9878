package main

const (
	engine  = "raftgroup/internal"
	replica = engine + "/replica"
)

// ruleBugs each remove one rule of CopyCat's extensions of Raft. Random tests seldom reach these rules, so each has its own test.
var ruleBugs = []bug{
	{
		name:  "read shortcut: any number of voters",
		why:   "two of five voters confirm a deposed leader",
		edits: []edit{{engine + "/commithint/read.go", `len(voters) <= 3 && `, ``}},
		units: []string{replica}, test: "TestTwoOfFiveVotersConfirmNoRead",
	},
	{
		name:  "read shortcut: in a joint configuration",
		why:   "the outgoing voters may have elected another leader",
		edits: []edit{{engine + "/commithint/read.go", `!grouplog.IsJoint(conf)`, `(grouplog.IsJoint(conf) || true)`}},
		units: []string{replica}, test: "TestIncomingVotersAloneConfirmNoRead",
	},
	{
		name:  "read shortcut: for a learner",
		why:   "a learner confirms a deposed leader",
		edits: []edit{{engine + "/commithint/read.go", ` && slices.Contains(voters, asker)`, ``}},
		units: []string{replica}, test: "TestLearnerConfirmsNoRead",
	},
	{
		name:  "read shortcut: before the term's first commit",
		why:   "a new leader does not know what its predecessor has committed",
		edits: []edit{{engine + "/commithint/read.go", `appliedTerm != term`, `false`}},
		units: []string{replica}, test: "TestNewLeaderServesNoReadBeforeItCommits",
	},
	{
		name:  "read shortcut: after stepping down",
		why:   "a former leader answers with its old commit index",
		edits: []edit{{engine + "/commithint/read.go", `st.RaftState != raft.StateLeader || st.GetTerm() != term`, `false`}},
		units: []string{replica}, test: "TestFormerLeaderServesNoRead",
	},
	{
		name:  "read shortcut: ignore hints",
		why:   "a follower may have applied more than the leader's commit index",
		edits: []edit{{replica + "/readindex.go", `max(commit, g.hints.Reach(g.rn.term()))`, `commit`}},
		units: []string{replica}, test: "TestReadCoversHintedEntries",
	},
	{
		name:  "early read: take a hinted index for a committed one",
		why:   "a read waits for an entry that has died with its leader",
		edits: []edit{{replica + "/readindex.go", `point.Hinted = index > commit`, `point.Hinted = index < commit`}},
		units: []string{replica}, test: "TestReadNeverReturnsAHintedIndexThatIsLost",
	},
	{
		name:  "early read: never ask for a committed index",
		why:   "the second answer is hinted too, and may be lost",
		edits: []edit{{replica + "/readroute.go", `question.Early = false`, `question.Early = true`}},
		units: []string{replica}, test: "TestReadAsksAgainForACommittedIndex",
	},
	{
		name:  "neighbor: ignore the learner's history",
		why:   "a learner reads entries that its group has lost",
		edits: []edit{{replica + "/readroute.go", ` || g.logView().Lacks(r.theirs)`, ``}},
		units: []string{replica}, test: "TestNeighborRefusesALearnerWithAnotherHistory",
	},
	{
		name:  "neighbor: forward only its own position",
		why:   "a leader serves a learner that has committed what the leader has lost",
		edits: []edit{{replica + "/readroute.go", `r.theirs.Index > route.at.Index`, `false`}},
		units: []string{replica}, test: "TestNeighborForwardsTheLearnersPosition",
	},
	{
		name:  "neighbor: drop the log time",
		why:   "a learner reads keys that have expired",
		edits: []edit{{replica + "/readroute.go", `Time: first.Time`, `Time: map[bool]int64{false: first.Time}[question.Forwarded]`}},
		units: []string{replica}, test: "TestReadThroughANeighborHasTheLogTime",
	},
	{
		name:  "neighbor: answer by itself",
		why:   "a follower's commit index may be behind the leader's",
		edits: []edit{{replica + "/readroute.go", `reply(route, err)`, `route.point.Index = route.at.Index; reply(route, nil)`}},
		units: []string{replica}, test: "TestNeighborAsksTheLeader",
	},
	{
		name:  "neighbor: take a refusal for success",
		why:   "a learner reads at index 0",
		edits: []edit{{engine + "/hostenv/neighbor.go", `if err == nil || c.node == leader {`, `if c.node == neighbor { err = nil }; if err == nil || c.node == leader {`}},
		units: []string{replica}, test: "TestLearnerAsksTheLeaderAfterARefusal",
	},
	{
		name:  "hint: count learners",
		why:   "a follower commits an entry that no other voter has",
		edits: []edit{{engine + "/commithint/leader.go", `kind != raft.ProgressTypePeer`, `false`}},
		units: []string{replica}, test: "TestLearnersDoNotCountForAHint",
	},
	{
		name:  "hint: follow one of an earlier term",
		why:   "a follower commits the next leader's entries at the hinted indexes",
		edits: []edit{{engine + "/commithint/follower.go", `h.Term != acked.term`, `false`}},
		units: []string{replica}, test: "TestHintEndsWithItsTerm",
	},
	{
		name:  "hint: before the term's first commit",
		why:   "a follower commits an entry of an earlier term, which can still be overwritten",
		edits: []edit{{engine + "/commithint/leader.go", ` && appliedTerm == term`, ``}},
		units: []string{replica}, test: "TestNoHintForEntriesOfEarlierTerms",
	},
	{
		name:  "hint: relay the leader's index",
		why:   "a learner commits entries that only the leader has on disk",
		edits: []edit{{engine + "/commithint/follower.go", `return followHint(f.hint, f.acked)`, `index, _ = followHint(f.hint, f.acked); return index, f.hint`}},
		units: []string{replica}, test: "TestRelayedHintCoversOnlyTheRelaysDisk",
	},
	{
		name:  "relay: ignore the entries' term",
		why:   "a learner applies a deposed leader's uncommitted entries",
		edits: []edit{{engine + "/relay/order.go", `entries[x.count-1].GetTerm() != x.lastTerm`, `false`}},
		units: []string{replica}, test: "TestRelayPassesOnNoEntriesOfAnotherTerm",
	},
	{
		name:  "relay: count quiescence as silence",
		why:   "changes cross the WAN twice after a group wakes",
		edits: []edit{{replica + "/quiet.go", `g.leader.routes.Resume(g.state.Members, suspect, g.now)`, ``}},
		units: []string{replica}, test: "TestRelayIsUsedAfterQuiescence",
	},
	{
		name:  "relay: use an unreachable one",
		why:   "a learner waits for entries that its relay was never sent",
		edits: []edit{{replica + "/send.go", `g.leader.routes.OnUnreachable(m.GetTo())`, ``}},
		units: []string{replica}, test: "TestUnreachableRelayIsBypassedAtOnce",
	},
	{
		name:  "probe: carry an oversized entry",
		why:   "a follower is sent a large entry that it may have already",
		edits: []edit{{engine + "/appendflow/probes.go", `len(m.Entries[0].GetData()) > raftcodec.MaxAppendBytes`, `raftcodec.MaxAppendBytes < 0`}},
		units: []string{replica}, test: "TestFirstProbeCarriesNoOversizedEntry",
	},
	{
		name:  "pause: count quiescence as silence",
		why:   "leaders that wake together send heartbeats at the full rate",
		edits: []edit{{replica + "/quiet.go", `g.beats.OnWake(&g.clock, g.isLeader(), suspect.IsZero(), g.now)`, ``}},
		units: []string{replica}, test: "TestWokenLeaderGoesOnPausing",
	},
	{
		name:  "pause: ignore a wake request",
		why:   "a member without a leader waits out the pause",
		edits: []edit{{replica + "/quiet.go", `g.cutPause()`, ``}},
		units: []string{replica}, test: "TestWakeRequestEndsAPause",
	},
	{
		name:  "pause: ignore a pre-vote",
		why:   "a follower cannot propose for the rest of the pause",
		edits: []edit{{replica + "/receive.go", `g.cutPause()`, ``}},
		units: []string{replica}, test: "TestPreVoteEndsAPause",
	},
	{
		name:  "pause: ignore a backlog",
		why:   "an append that met a full queue waits out the pause",
		edits: []edit{{engine + "/cadence/leader.go", `pause = min(pause, backlogPause)`, ``}},
		units: []string{replica}, test: "TestBacklogShortensAPause",
	},
	{
		name:  "pause: suppress a lost acknowledgement",
		why:   "a commit waits for a second pause",
		edits: []edit{{replica + "/slowclock.go", `g.hinted.AllowRepeat()`, ``}},
		units: []string{replica}, test: "TestLostAcknowledgementCostsOnePause",
	},
	{
		name:  "pause: expect an answer to an omitted heartbeat",
		why:   "a healthy follower counts as missing",
		edits: []edit{{engine + "/cadence/leader.go", `l.pauses.noteWord(m.GetTo(), members, now)`, ``}},
		units: []string{replica}, test: "TestOmittedHeartbeatMakesNoMemberMissing",
	},
	{
		name:  "pause: announce it only in heartbeats",
		why:   "a follower that has had only appends campaigns during a pause",
		edits: []edit{{replica + "/send.go", `g.clock.RepeatPause(m)`, ``}},
		units: []string{replica}, test: "TestFollowerLearnsThePauseFromAppends",
	},
	{
		name:  "read delay: begin with the next step",
		why:   "changes that are applied together with the new delay are visible at once",
		edits: []edit{{replica + "/apply.go", "\t\t\tholdNext(g)\n", ``}},
		units: []string{replica}, test: "TestReadDelayCoversEntriesAppliedWithIt",
	},
	{
		name:  "read delay: ignore an installed snapshot's",
		why:   "the changes after the snapshot are visible at once",
		edits: []edit{{replica + "/snapshot_raft.go", `followReadDelay(g)`, ``}},
		units: []string{replica}, test: "TestReadDelayComesWithASnapshot",
	},
	{
		name:  "read delay: forget it in a restart",
		why:   "replayed changes are visible at once",
		edits: []edit{{replica + "/open.go", `followReadDelay(g)`, ``}},
		units: []string{replica}, test: "TestReadDelaySurvivesARestartFromASnapshot",
	},
	{
		name:  "read delay: no gate on a backup",
		why:   "a backup has a change that a later read misses",
		edits: []edit{{replica + "/export.go", `x.g.host.Env, x.Head.LastIndex`, `x.g.host.Env, 0`}},
		units: []string{replica}, test: "TestReadDelayHoldsBackCalls",
	},
	{
		name:  "read delay: no gate on the archive",
		why:   "the archive has a change that a later read misses",
		edits: []edit{{replica + "/readlog.go", `awaitVisible(ctx, g.host.Env, until)`, `awaitVisible(ctx, g.host.Env, 0)`}},
		units: []string{replica}, test: "TestReadDelayHoldsBackCalls",
	},
	{
		name:  "read delay: no gate on closing a session",
		why:   "a read sees a session after the call that closed it",
		edits: []edit{{replica + "/source.go", `s.g.host.Env, s.g.cursor.applied.Load()`, `s.g.host.Env, 0`}},
		units: []string{replica}, test: "TestReadDelayHoldsBackCalls",
	},
	{
		name:  "read delay: extend an older result",
		why:   "a result from before a longer delay outlasts the next entry's hold",
		edits: []edit{{"raftgroup/internal/readdelay/results.go", `r.Index < first`, `r.Index < first && false`}},
		units: []string{"raftgroup/internal/readdelay"}, test: "TestResultNeedsTheDelayAtItsOwnIndex",
	},
	{
		name:  "read delay: trust a result beyond the applied log",
		why:   "the delay may be shorter at that index",
		edits: []edit{{"raftgroup/internal/readdelay/results.go", `r.Index > last`, `r.Index > last && false`}},
		units: []string{"raftgroup/internal/readdelay"}, test: "TestResultNeedsTheDelayAtItsOwnIndex",
	},
	{
		name:  "read delay: ignore abandoned proposals",
		why:   "a change commits after its proposer's next read has missed it",
		edits: []edit{{"raftgroup/internal/readdelay/results.go", ` || r.Settled != abandoned`, ``}},
		rigs:  []string{"internal/testing/timed"}, test: "TestReadSettlesAbandonedProposalsDespiteItsCache",
	},
	{
		name:  "fallback: keep no log for it",
		why:   "the only holder of a snapshot cannot recover from its loss",
		edits: []edit{{"raftgroup/internal/snapkeeper/optional.go", `index = k.SharedIndex()`, `return index, e.actions`}},
		units: []string{replica}, test: "TestFallbackKeepsAcknowledgedEntries",
	},
	{
		name:  "fallback: forget the vote",
		why:   "two replicas lead the same term",
		edits: []edit{{replica + "/open.go", "\tmeta := g.record\n", "\tmeta := g.record\n\tif st, err := h.Log.State(g.localID); err == nil {\n\t\tu.HardState = &raftpb.HardState{Term: st.HardState.Term, Commit: st.HardState.Commit}\n\t}\n"}},
		units: []string{replica}, test: "TestFallbackKeepsTheVote",
	},
	{
		name: "fallback: across a compacted log",
		why:  "the replica gives up its snapshot for a log that it no longer has",
		edits: []edit{
			{replica + "/snapshot_fallback.go", `first > older.Index+1`, `first == 0`},
			{replica + "/snapshot_fallback.go", `first > r.older.Index+1`, `first == 0`},
		},
		units: []string{replica}, test: "TestNoFallbackAcrossCompactedLog",
	},
	{
		name:  "deferred voter: ignore an earlier claim",
		why:   "a lost voter returns without its votes and log",
		edits: []edit{{"catalog/deferred_start.go", "\td.atOnce(len(claimed),", "\tclaimed = slices.Sorted(maps.Keys(due))\n\td.atOnce(len(claimed),"}},
		rigs:  []string{"catalog"}, test: "TestLostVoterIsNotRecreated",
	},
	{
		name:  "deferred voter: ignore the seal",
		why:   "a node creates a lost voter that was never deferred",
		edits: []edit{{"catalog/deferred.go", `== node && isSealed(g)`, `== node`}},
		rigs:  []string{"catalog"}, test: "TestLostVoterIsNotRecreated",
	},
	{
		name:  "deferred voter: prepare it too",
		why:   "the voter has no claim, so its node creates it again after a loss",
		edits: []edit{{"catalog/deferred.go", `delete(members, deferredReplica)`, ``}},
		rigs:  []string{"catalog"}, test: "TestLostFarVoterIsNotRecreated",
	},
	{
		name:  "deferred voter: seal no options",
		why:   "the voter starts from other options than its peers",
		edits: []edit{{"catalog/deferred.go", `g.Options.WithDefaults(), nil`, `raftgroup.Options{}, nil`}},
		rigs:  []string{"catalog"}, test: "TestDeferredVoterStartsFromTheInitialOptions",
	},
	{
		name:  "deferred voter: reopen dropped claims",
		why:   "a voter whose claim has left the full list is created again",
		edits: []edit{{"internal/node/disk/datadir/claims.go", `at > 0 ||`, `at >= 0 ||`}},
		units: []string{"internal/node/disk/datadir"}, test: "TestNothingIsClaimedTwice",
	},
	{
		name:  "deferred voter: store no claim",
		why:   "a node does not remember which voters it has created",
		edits: []edit{{"internal/node/wiring.go", `i.Claims, claimed = `, `_, claimed = `}},
		units: []string{"internal/testing/integration"}, test: "TestDeferredVoterIsClaimedOnDisk",
	},
}
