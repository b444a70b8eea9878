package compare

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// extras are the scenarios that run only on request.
func extras(o *options) []scenario {
	all := []scenario{
		{name: "check", cases: againstLastRelease(headline()), seconds: 2, warmup: 1.5, about: "The headline's rows against the last release, as in bench check."},
		{name: "few-release", cases: againstLastRelease(fewCallers()), seconds: 2, warmup: 1.5, about: "The cases of few-callers against the last release."},
		{name: "costs", cases: costsAgainstLastRelease(), seconds: 3, warmup: 4, about: "Sparse writes, disk use under load and the large map against the last release, on three nodes in one process."},
		{name: "wan-release", cases: againstLastRelease(slices.Concat(wanCosts(), wanLeaders(), wanTCP(), wanLoss())), seconds: 12, warmup: 4, about: "The cases of wan-costs, wan-leaders, wan-tcp and wan-loss against the last release."},
		{name: "lan", cases: lan(), seconds: 5, warmup: 5, about: "Three nodes in one process; all three subscribe and apply."},
		{name: "shards", cases: manyGroups(dragonboatCrowded), seconds: 6, warmup: 3, about: "The scenario groups against dragonboat, which has a group for each structure too, with Pebble, queues of 16 and ticks of 1 s. On two cores its runs exceed their time limit."},
		{name: "recovery", cases: recovery(o), seconds: 1, warmup: 5, about: "All nodes are closed and opened again, in one process. The peers read from the page cache, and CopyCat reads its log from the disk."},
		{name: "backpressure", cases: backpressure(o), seconds: 40, warmup: 6, about: "CopyCat under more load than it can carry, and beside a structure in trouble."},
		{name: "centers", cases: centers(o), seconds: 6, warmup: 5, about: "Three data centers with one node each, at the round trips of -rtt. The leader is in the first. CPU time and RSS are of the proposer's process."},
		{
			name: "wan-tcp", cases: wanTCP(), seconds: 10, warmup: 6,
			about: "Loads that depend on TCP's congestion window. Connections start with CUBIC, and only CopyCat switches to BBR. The proposer is at the leader, 100 ms from its nearest follower.",
		},
		{
			name: "wan-loss", partOf: "wan-tcp", cases: wanLoss(), seconds: 30, warmup: 60,
			about: "Steady writes over links that lose packets, with BBR available. The proposer is at the leader, 100 ms from its nearest follower. A window holds only a few losses, so the p99 varies.",
		},
		{
			name: "wan-large", cases: wanLarge(), seconds: LargeTimeLimit,
			about: "A large state is overwritten at a steady rate, in three emulated data centers with one node each. WAN bytes, with IP headers, are counted over one whole cycle of a distant site's snapshots, after the first copy. That site is then killed and restarted, near the end of its next cycle. -seconds is only a time limit.",
		},
		{
			name: "put", seconds: 4, warmup: 2,
			about: "A map's put against a blocking Propose to a state machine that stores nothing, on three nodes in one process.",
			cases: []preset{{
				name: "256 callers on all nodes", flags: outstanding(256, "-proposers", "all", "-blocking"),
				entrants: []entrant{variant(copycat, "put", "-call", "put"), variant(copycat, "Propose")},
			}},
		},
		{
			name: "bolt", seconds: 3, warmup: 1.5, cases: []preset{intoBolt("appended keys"), intoBolt("100,000 random keys", "-keys", "100000"), updatesIntoBolt()},
			about: "Each change puts 128 B into bbolt on three nodes, one process each. A call returns when its transaction is synced at the leader. hashicorp/raft has a BatchingFSM with one transaction for each batch, and takes no snapshot. copycatbolt takes snapshots and compares digests, as by default.",
		},
		{
			name: "fleet", seconds: 15, warmup: 130,
			about: "Three storage nodes and many NonVoting pods, one process each, over loopback with one port, names, TLS and the WAN profile. Every pod has the same map open. " +
				"Idle figures are the mean of the pods and the maximum of the storage nodes, without TCP's headers. A pod has joined when it has read the map. Three quarters of the pods leave at once, and the slowest counts.",
			cases: []preset{fleets("12,24"), fleets("48"), fleets("100")},
		},
		{
			name: "keys", cases: []preset{keysIn(64), keysIn(1000)}, seconds: 6, warmup: 3,
			about: "1,000 keys with one outstanding change each, spread over few structures or with a structure each, on three nodes in one process.",
		},
	}
	for i := range all {
		all[i].extra = true
	}
	return all
}

func keysIn(structures int) preset {
	return preset{
		name: fmt.Sprintf("1000 keys in %d structures", structures), flags: outstanding(1000, "-structures", strconv.Itoa(structures)),
		entrants: []entrant{ours}, structures: structures,
	}
}

func intoBolt(name string, keys ...string) preset {
	return preset{
		name: "256 callers, " + name, command: "cluster", flags: outstanding(256, "-blocking"),
		entrants: []entrant{{copycatbolt, copycatbolt, keys}, {hashicorp, hashicorp, append([]string{"-bolt"}, keys...)}},
	}
}

// updatesIntoBolt has the peer append keys as usual, because it has no Update.
func updatesIntoBolt() preset {
	p := intoBolt("Update on distinct keys")
	p.entrants[0] = entrant{copycatbolt, copycatbolt, []string{"-update"}}
	return p
}

func fleets(pods string) preset {
	return preset{
		name: pods + " pods", command: "fleet", flags: []string{"-pods", pods},
		kind: report.KindFleet, entrants: []entrant{ours}, setup: 10 * time.Minute,
	}
}

func againstLastRelease(rows []preset) []preset {
	for i := range rows {
		rows[i].entrants, rows[i].onRequest = []entrant{ours, plain(lastRelease)}, releaseEntrants()
	}
	return rows
}

func costsAgainstLastRelease() []preset {
	last := plain(lastRelease)
	return []preset{sparseWrites(last), steadyDisk(last), largeMap(last)}
}

func lan() []preset {
	row := func(name string, flags []string) preset {
		return preset{name: name, flags: flags, entrants: []entrant{ours, plain(hashicorp), etcdUnwatched, plain(nats), plain(dragonboat)}}
	}
	many := row("64 structures, 128 B, 4,096 outstanding in total", outstanding(4096, "-structures", "64"))
	many.entrants, many.structures = []entrant{ours, hashicorpSmall, etcdUnwatched, plain(nats), dragonboatPebble}, 64
	return []preset{
		row("1 structure, 128 B, 1 outstanding", outstanding(1)),
		row("128 B, 256 outstanding", outstanding(256)),
		row("128 B, 4,096 outstanding", outstanding(4096)),
		row("1 KiB, 1,024 outstanding", outstanding(1024, "-payload", "1024")),
		many,
		row("proposers on a follower, 128 B, 256 outstanding", outstanding(256, "-proposers", "follower")),
	}
}

func recovery(o *options) []preset {
	const never = "1000000000"
	row := func(name, entries string, flags ...string) preset {
		due := []string{"-snapshot-entries", entries}
		return preset{
			name: name, flags: slices.Concat(outstanding(1024, "-payload", "1024", "-measure", "recovery"), flags), kind: report.KindRecovery, setup: 10 * time.Minute,
			entrants: []entrant{{copycat, copycat, append([]string{"-snapshot-bytes", never + "000"}, due...)}, {hashicorp, hashicorp, due}, {dragonboat, dragonboat, due}},
		}
	}
	return []preset{
		row(fmt.Sprintf("a log of %d MB, no snapshot", o.logBytes>>20), never, "-fill", strconv.FormatInt(o.logBytes, 10)),
		row(fmt.Sprintf("a snapshot of %d MB", o.snapshotBytes>>20), "10000", "-fill", "12000000", "-state", strconv.FormatInt(o.snapshotBytes, 10)),
	}
}

func backpressure(o *options) []preset {
	return []preset{
		{
			name: "128 B, twice as much offered, for a minute", flags: outstanding(1<<20, "-overload", "2.5", "-sample", "5"),
			kind: report.KindOverload, entrants: []entrant{ours}, seconds: 60,
		},
		{
			name: "8 structures, 1,024 outstanding in total, alone and beside structures in trouble", flags: outstanding(1024, "-structures", "8"),
			entrants: []entrant{
				ours,
				variant(copycat, "beside a stuck consumer", "-beside", "stuck"),
				variant(copycat, "beside that and a large snapshot", "-beside", "both", "-beside-bytes", strconv.FormatInt(o.snapshotBytes, 10)),
				variant(copycat, "beside 50 MB of changes a second", "-beside", "snapshots", "-beside-bytes", "1024"),
			},
		},
	}
}

// defaultRTT is the matrix of round trips of the scenario centers.
const defaultRTT = "30ms,70ms,100ms"

func centers(o *options) []preset {
	row := func(name string, flags []string) preset {
		return preset{
			name: name, command: "wan", flags: append([]string{"-rtt", o.rtt, "-nodes", "1"}, flags...),
			entrants: WANSetup.withOurs(),
		}
	}
	lossy := row("1,000 outstanding, 0.1 % of packets lost, 1 ms of jitter, 100 Mbit/s", outstanding(1000, "-loss", "0.001", "-jitter", "1ms", "-rate", "100000000"))
	lossy.needsNamespaces = true
	killed := row("the leader's process is killed, 100 operations a second in each other data center", append([]string{"-fault", "killed"}, amidFault...))
	killed.kind, killed.seconds, killed.fixed = report.KindFailover, 16, true
	return []preset{
		row("1 outstanding, next to the leader", outstanding(1)),
		row("1,000 outstanding, next to the leader", outstanding(1000)),
		row("1,000 outstanding, in the second data center", outstanding(1000, "-elsewhere")),
		lossy,
		killed,
	}
}
