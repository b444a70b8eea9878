package main

// productBugs each remove one rule of placement, failover or the ready-made structures. A short test in the rule's own package catches each.
var productBugs = []bug{
	{
		name:  "consumer: count an interrupted handler's nil",
		why:   "a job that its handler has given up is acknowledged",
		edits: []edit{{"structures/internal/base/consumer.go", `return c.isWatched.Load()`, `return false`}},
		units: []string{"structures/internal/base"}, test: "TestOnlyAHandlerThatCouldSeeTheExitIsInterrupted",
	},
	{
		name:  "consumer: drain in the time to clean up",
		why:   "a cancelled handler has less time than released programs rely on",
		edits: []edit{{"internal/node/loops.go", `cancelAndWait(ctx, loopLimit, `, `cancelAndWait(ctx, loopLimit-drainLimit, `}},
		units: []string{"internal/node"}, test: "TestDrainingTakesNothingFromTheTimeToCleanUp",
	},
	{
		name:  "consumer: drain despite a short deadline",
		why:   "the caller's deadline ends the clean-up early",
		edits: []edit{{"internal/node/loops.go", `time.Until(deadline)-loopLimit`, `time.Until(deadline)`}},
		units: []string{"internal/node"}, test: "TestDrainingTakesNothingFromTheTimeToCleanUp",
	},
	{
		name:  "past view: do not catch up",
		why:   "a revision from another node is refused as invalid",
		edits: []edit{{"structures/kv/past.go", `return s.handle.Sync(ctx, nil)`, `return nil`}},
		units: []string{"structures/kv"}, test: "TestViewAtCatchesUpWithARevision",
	},
	{
		name:  "large value: one byte too soon",
		why:   "a value of exactly 1 MiB ends the rollback",
		edits: []edit{{"structures/internal/base/limit.go", `len(value) > structures.MaxValueBytes`, `len(value) >= structures.MaxValueBytes`}},
		units: []string{"structures/internal/base"}, test: "TestOnlyAValueOverTheDefaultLimitNeedsVersion4",
	},
	{
		name:  "early campaign: wait for a silent voter",
		why:   "a failover waits for the turn of a voter that is cut off",
		edits: []edit{{"raftgroup/internal/liveness/trackers.go", `t.IsDisconnected(node) || t.IsUnresponsive(node)`, `t.IsDisconnected(node) || t.Refusals.Refuses(node)`}},
		units: []string{replica}, test: "TestNobodyWaitsForTheTurnOfASilentVoter",
	},
	{
		name:  "voter list: seal the list",
		why:   "release 0.10 drops the list, and the deferred voter is then never created",
		edits: []edit{{"internal/catalog/deferred.go", `g.Options.VoterDataCenters = nil`, ``}},
		units: []string{"internal/catalog"}, test: "TestSealHoldsWithoutTheList",
	},
	{
		name:  "voter list: demote the leader without StayJoint",
		why:   "the leader steps down, and the group waits for an election",
		edits: []edit{{engine + "/planner/spread.go", `v.isOfTwoNodes() || old == v.Self`, `v.isOfTwoNodes()`}},
		units: []string{engine + "/planner"}, test: "TestSoleVoterDemotesItselfInAnExplicitJointChange",
	},
	{
		name:  "voter list: move the leader while a vote waits",
		why:   "the leadership goes to a voter that is about to lose its vote",
		edits: []edit{{engine + "/rebalance/origins.go", ` || b.awaitsListed`, ``}},
		units: []string{engine + "/rebalance"}, test: "TestLeaderStaysWhileAVoteWaits",
	},
	{
		name:  "voter list: keep the uptime of a failed node",
		why:   "a flapping region regains its vote at once",
		edits: []edit{{engine + "/liveness/uptimes.go", `next := make(uptimes, len(nodes))`, `next := u; if u == nil { next = uptimes{} }`}},
		units: []string{engine + "/liveness"}, test: "TestUptimeBeginsAgainAfterAnInterruption",
	},
	{
		name:  "voter list: do not wait for a returned region",
		why:   "a flapping region regains its vote at once",
		edits: []edit{{engine + "/rebalance/rebalancer.go", `g.Probes.Uptime(node) >= min(g.Config.ReplaceAfter, maxMoveWait)`, `true`}},
		units: []string{engine + "/rebalance"}, test: "TestOnlyADataCenterThatHasJustReturnedWaits",
	},
	{
		name:  "voter list: take a stale name for an outage",
		why:   "the list moves the majority of a two-site cluster",
		edits: []edit{{engine + "/planner/list.go", `range v.VotingDataCenters()`, `range opt.VoterDataCenters`}},
		units: []string{engine + "/planner"}, test: "TestListDecidesTheMajorityDuringAnOutage",
	},
	{
		name:  "voter list: ignore it during an outage",
		why:   "the majority moves to the last listed region",
		edits: []edit{{engine + "/planner/list.go", `len(usable) != 2`, `true`}},
		units: []string{engine + "/planner"}, test: "TestListDecidesTheMajorityDuringAnOutage",
	},
	{
		name:  "voter list: ignore a late consent",
		why:   "the vote does not move when the disk has space again",
		edits: []edit{{engine + "/rebalance/placement.go", `if p.retried && `, `if false && `}},
		units: []string{engine + "/rebalance"}, test: "TestQuiescedLeaderAsksARefusingNodeAgain",
	},
}
