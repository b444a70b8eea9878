package compare

import (
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// published are the scenarios of docs/performance.md. The most important come first, in case a run is interrupted.
func published() []scenario {
	return []scenario{
		{
			name: "headline", cases: headline(), seconds: 3, warmup: 1.5, plot: report.ThroughputPlot,
			about: "Three nodes, one process each, over loopback TCP; 128 B, synced by a majority. CPU time, peak RSS and anonymous memory are summed over the three.",
		},
		{
			name: "few-callers", cases: fewCallers(), seconds: 5, warmup: 1.5,
			about: "Blocking callers at the leaders, on three nodes with one process each; 128 B, synced by a majority.",
		},
		{
			name: "key", cases: withKey(), seconds: 3, warmup: 1.5,
			about: "The cluster of the headline with a cluster key, which encrypts the traffic between its nodes, against the same cluster in clear text. Blocking callers at the leader.",
		},
		{
			name: "bytes", cases: largeChanges(), seconds: 3, warmup: 2, dir: "/dev/shm",
			about: "Large changes with the files in memory, with and without a cluster key. The peers send clear text. The state machine of Propose borrows its changes, unless the column says otherwise. Proposals and channels have a process for each node. Puts go to a map of 32 MiB, on three nodes in one process.",
		},
		{
			name: "bytes-disk", partOf: "bytes", cases: largeChangesOnDisk(), seconds: 3, warmup: 3,
			about: "The blocking proposals of the scenario bytes, with the files on a disk. The limit is what three plain writers reach that sync every block, and the row \"of the disk\" is a system's share of it.",
		},
		{
			name: "structures", cases: structures(), seconds: 2, warmup: 1,
			about: "The map, locks and queue, with blocking callers on three nodes in one process: 10,000 keys, values of 128 B. NATS KV's gets are not linearizable, and its lock is two compare-and-swaps without expiry.",
		},
		{
			name: "failover", seconds: 4, warmup: 0.5,
			about: "The longest time in which a follower's proposer has nothing applied, after a SIGKILL of the leader's process.",
			cases: []preset{{
				name: "the leader's process is killed, 100 operations a second", command: "failover", flags: amidFault,
				kind: report.KindFailover, entrants: []entrant{ours, plain(hashicorp), plain(etcd)}, fixed: true,
			}},
		},
		{
			name: "takeover", cases: takeovers(), seconds: 30, warmup: 2,
			about: "One FSM on hashiraft and on hashicorp/raft, each with its default timeouts, in three processes. The program's leader is also the Raft leader. The time runs from the signal until the next leader has applied its first command.",
		},
		{
			name: "sites", cases: sites(), seconds: 4, warmup: 1, plot: report.SitesPlot,
			about: "A node and a client in each of three data centers, with emulated round trips of 30 ms (1 to 2), 70 ms (1 to 3) and 100 ms (2 to 3). The leader is in the first. A run fails unless its puts and gets are linearizable.",
		},
		{
			name: "callers", cases: []preset{withClients("concurrent callers", "callers", ours, plain(etcd))}, seconds: 5, warmup: 1,
			about: "The data centers of the scenario sites. In each, a client starts 100 linearizable gets and 20 puts a second. CopyCat's clients are on a second node, which has no vote. etcd's are inside its voting members, which spares them a hop.",
		},
		{
			name: "regions", cases: regions(), seconds: 8, warmup: 1,
			about: "A node in each of five emulated cloud regions. One client in Virginia, which is site 1, alternates puts and linearizable gets in ten maps. CopyCat has three voters for each map, and uses TLS and a cluster key. etcd has five voting members, its leader in Virginia, and no TLS.",
		},
		{
			name: "groups", seconds: 30, warmup: 3,
			about: "Many busy structures on three nodes in one process, with one outstanding change each. etcd has one Raft group, and a range of keys for each structure. The window holds several garbage collections.",
			cases: append([]preset{thousandGroups()}, manyGroups(etcdUnwatched)...),
		},
		{
			name: "rate", seconds: 6, warmup: 2,
			about: "A fixed rate, spread evenly over the structures, on three nodes in one process. Latency counts from when a change was due.",
			cases: []preset{{
				name: "1000 structures, 10000 operations a second", flags: outstanding(16384, "-rate", "10000", "-structures", "1000"),
				kind: report.KindRate, entrants: []entrant{ours, etcdUnwatched}, structures: 1000,
			}},
		},
		{
			name: "sparse", cases: []preset{sparseWrites(etcdUnwatched)}, seconds: 3, warmup: 4,
			about: "Many structures, each written every three seconds, on three nodes in one process. CPU time includes what the nodes use when idle.",
		},
		{
			name: "memory", seconds: 2, warmup: 0.5, dir: "/dev/shm",
			about: "Three nodes in one process with their files on tmpfs, where a sync takes no time.",
			cases: []preset{{name: "1 outstanding, no disk", flags: outstanding(1), entrants: []entrant{ours, plain(hashicorp)}}},
		},
		{
			name: "tail", seconds: 60, warmup: 0.5,
			about: "One proposal at a time, on three nodes in one process. From 840 operations a second on, at least fifty samples lie beyond the p99.9. " +
				"Unpinned, the p99.9 can measure a virtual machine's stalls: on the one used for the published figures, 28 of 29 ended at the same phase of a 100 ms period, and a bare C program has them too. " +
				"The pinned case therefore restricts each system's whole process to one core from its start, so Go's runtime sees one CPU.",
			cases: []preset{
				{name: "1 outstanding", flags: outstanding(1), entrants: []entrant{ours, etcdUnwatched}},
				{name: "1 outstanding, pinned to one core", flags: outstanding(1), entrants: []entrant{ours, etcdUnwatched}, pinned: true},
			},
		},
		{
			name: "footprint", cases: footprint(), seconds: 3, warmup: 3,
			about: "Memory and disk of three nodes in one process.",
		},
		{
			name: "large-map", cases: []preset{largeMap(plain(etcd))}, seconds: 30, warmup: 2,
			about: "A map of 100,000 values of 1 kB on three nodes in one process. Each caller alternates linearizable gets and puts, with a zipfian choice of keys. Bytes written are those of one node, with its snapshots. etcd keeps all old values.",
		},
		{
			name: "wan-costs", cases: wanCosts(), seconds: 12, warmup: 4, plot: report.CostPlot,
			about: "Three emulated data centers with one node each; with four subscribers, CopyCat has four nodes in each. Bytes are counted on the lines between them, in both directions and with IP headers. Runs that count bytes overlap, each on its own network. The idle peer warms up for only 30 s. `go run ./bench wan -h` describes the cases.",
		},
		{
			name: "encryption", seconds: 3, warmup: 1.5,
			about: "An encrypted structure against a plain one, with a process for each node.",
			cases: []preset{{
				name: "blocking, 256 callers", command: "cluster", flags: outstanding(256, "-blocking"),
				entrants: []entrant{variant(copycat, "encrypted", "-encrypt"), ours},
			}},
		},
		{
			name: "archive", seconds: 6, warmup: 2,
			about: "A map with a continuous archive in a directory against one without, on three nodes in one process. A lag of 3 s counts as a warning.",
			cases: []preset{{
				name: "puts, 256 callers on all nodes", flags: outstanding(256, "-proposers", "all", "-blocking"),
				entrants: []entrant{variant(copycat, "archived", "-call", "put", "-archive"), variant(copycat, "put", "-call", "put")},
			}},
		},
		{
			name: "site-faults", cases: siteFaults(), seconds: 3, warmup: 1,
			about: "The clients of the scenario sites alternate puts and gets, and give up a call after 1 s. The nodes use TLS and a cluster key. A pause is the longest time in a step without a successful put, or without a successful get. A step lasts for -seconds, so no pause is longer.",
		},
		{
			name: "idle", seconds: 4, warmup: 10,
			about: "Idle structures with a subscriber on each of three nodes in one process. Reopening follows a shutdown of all nodes.",
			cases: []preset{{
				name: "1000 structures", flags: []string{"-measure", "idle", "-structures", "1000"},
				kind: report.KindIdle, entrants: []entrant{ours, variant(copycat, "handles", "-handles", "all"), plain(etcd)}, structures: 1000,
			}},
		},
		{
			name: "wan-leaders", partOf: "wan-costs", cases: wanLeaders(), seconds: 5, warmup: 1,
			about: "Changes of the leader among three emulated data centers. hashicorp/raft never moves its leader, so it warms up for only 2 s. `go run ./bench wan -h` describes the cases.",
		},
	}
}

// headline enters all peers in its first row, each in its fastest setup. The other rows have those that have been the
// best peer in some figure.
func headline() []preset {
	row := func(name string, flags []string, peers Setup) preset {
		return preset{name: name, command: "cluster", flags: flags, entrants: peers.withOurs(), onRequest: LocalSetup(1)}
	}
	best := Setup{hashicorpSnapshots, plain(dragonboat)}
	many := row("64 structures, 4,096 outstanding in total", outstanding(4096, "-structures", "64"), Setup{etcdUnwatched, dragonboatPebble})
	many.structures, many.onRequest = 64, LocalSetup(64)
	return []preset{
		row("blocking, 256 callers", outstanding(256, "-blocking"), LocalSetup(1)),
		row("blocking, 4,096 callers", outstanding(4096, "-blocking"), best),
		row("blocking on a follower, 256 callers", outstanding(256, "-blocking", "-proposers", "follower"), best),
		row("pipelined, 4,096 outstanding", outstanding(4096), best),
		many,
	}
}

// fewCallers are loads with little to batch. Each row enters the fastest of the four peers.
func fewCallers() []preset {
	row := func(name string, structures, callers int, peers ...entrant) preset {
		return preset{
			name: name, command: "cluster", flags: outstanding(callers, "-blocking", "-structures", strconv.Itoa(structures)),
			entrants: Setup(peers).withOurs(), onRequest: LocalSetup(structures), structures: structures,
		}
	}
	return []preset{
		row("1 caller", 1, 1, hashicorpSnapshots),
		row("16 callers", 1, 16, plain(dragonboat)),
		row("64 structures with one caller each", 64, 64, etcdUnwatched),
	}
}

// withKey sets a cluster with a key against one without.
func withKey() []preset {
	row := func(name string, flags []string) preset {
		return preset{name: name, command: "cluster", flags: flags, entrants: []entrant{variant(copycat, "key", "-key"), ours}}
	}
	return []preset{
		row("1 caller", outstanding(1, "-blocking")),
		row("256 callers", outstanding(256, "-blocking")),
		row("4,096 callers", outstanding(4096, "-blocking")),
		row("16 callers, values of 64 KiB", outstanding(16, "-blocking", "-payload", "65536")),
	}
}

// thousandGroups has dragonboat beside the best peer, because it also has a Raft group for each structure.
func thousandGroups() preset {
	return preset{
		name: "1000 structures", flags: outstanding(1000, "-structures", "1000"),
		entrants: []entrant{ours, etcdUnwatched, dragonboatCrowded}, onRequest: LocalSetup(1000), structures: 1000,
	}
}

func manyGroups(peer entrant) []preset {
	return []preset{{
		name: "10000 structures", flags: outstanding(10000, "-structures", "10000"),
		entrants: []entrant{ours, peer}, structures: 10000, setup: 10 * time.Minute,
	}}
}

func sparseWrites(peer entrant) preset {
	return preset{
		name: "300 structures, 100 operations a second", flags: outstanding(16384, "-rate", "100", "-structures", "300"),
		kind: report.KindRate, entrants: []entrant{ours, peer}, structures: 300,
	}
}

// largeMap needs a window that holds several snapshots, because each one writes the whole map.
func largeMap(peer entrant) preset {
	return preset{
		name: "gets and puts, 256 callers", flags: outstanding(256, "-proposers", "all", "-blocking", "-call", "mixed", "-payload", "1024"),
		kind: report.KindMixed, entrants: []entrant{ours, peer}, seconds: 30, warmup: 2, setup: 3 * time.Minute,
	}
}

// steadyDisk turns 64 MiB over three times. CopyCat's snapshots are due after as much.
func steadyDisk(peer entrant) preset {
	return preset{
		name: "64 KiB, 300 operations a second", flags: outstanding(64, "-payload", "65536", "-rate", "300", "-sample", "0.9"),
		kind: report.KindSteady, entrants: []entrant{ours, peer}, seconds: 12, warmup: 0.5,
	}
}

func structures() []preset {
	row := func(name, call string, peers ...entrant) preset {
		return preset{name: name, flags: outstanding(256, "-proposers", "all", "-call", call), entrants: append([]entrant{ours}, peers...)}
	}
	return []preset{
		row("puts, 256 callers", "put", plain(etcd), plain(nats)),
		row("gets, 256 callers", "get", plain(etcd), plain(nats)),
		row("queue put, take and ack, 256 callers", "queue", plain(nats)),
		row("keyed lock and unlock, 256 callers", "keyed-lock", plain(etcd), plain(nats)),
		row("uncontended lock and unlock, 256 callers", "lock", plain(nats)),
	}
}

func footprint() []preset {
	return []preset{
		{name: "blocking, 256 callers", flags: outstanding(256, "-blocking"), entrants: []entrant{ours, plain(hashicorp)}},
		{
			name: "one key", flags: outstanding(1, "-measure", "disk", "-proposers", "all", "-call", "put"),
			kind: report.KindDisk, entrants: []entrant{ours, plain(nats)}, seconds: 1,
		},
		steadyDisk(entrant{nats, nats, []string{"-max-bytes", "67108864"}}),
	}
}

// takeovers end with the next leader's first command, so their window is only a time limit.
func takeovers() []preset {
	row := func(name, fault string) preset {
		return preset{
			name: name, command: "takeover", flags: []string{"-fault", fault},
			kind: report.KindTakeover, entrants: TakeoverSetup, fixed: true,
		}
	}
	return []preset{row("the leader's process is killed", "kill"), row("the leader's process is paused", "pause")}
}

// amidFault is the load around a fault. Its rate leaves most of the window free: some systems answer
// proposals to a dead leader only after a timeout, and later proposals must not wait for those.
var amidFault = outstanding(3000, "-ops", "100")

func withClients(name, wanCase string, entrants ...entrant) preset {
	return preset{name: name, command: "wan", flags: []string{"-case", wanCase}, kind: report.KindSites, entrants: entrants}
}

func sites() []preset {
	delayed := withClients("read delay of 250 ms", "read-delay", ours)
	delayed.seconds = 6 // two puts for each client
	return []preset{withClients("defaults", "sites", ours, plain(etcd)), delayed}
}

func regions() []preset {
	return withFlags([]preset{
		withClients("the nearest regions are listed", "listed", ours),
		withClients("default options", "default", ours, plain(etcd)),
	}, "-regions", "virginia,ohio,oregon,ireland,tokyo")
}

func siteFaults() []preset {
	cut := withClients("the link between the first two is cut", "link-cut", ours)
	cut.seconds = 8
	return withFlags([]preset{withClients("a data center is lost", "site-loss", ours), cut}, "-secure")
}

// withFlags adds flags to each case.
func withFlags(cases []preset, flags ...string) []preset {
	for i := range cases {
		cases[i].flags = append(cases[i].flags, flags...)
	}
	return cases
}
