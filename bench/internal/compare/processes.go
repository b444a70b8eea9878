package compare

import (
	"slices"
	"strings"
)

// The scenarios in which each node is a process. Their runs are made by a command of CopyCat's bench.

// commandLine is the program and the arguments of a run, given the flags of the case and of the contender.
func (r *runner) commandLine(p *preset, system string, flags, own []string) (program string, args []string) {
	if p.command == "" {
		return r.programs[system], slices.Concat(flags, own)
	}
	return r.self, slices.Concat([]string{p.command, "-runs", "1", "-system", r.programs[system], "-system-flags", strings.Join(own, " ")}, flags)
}

// headline enters each peer once in each row, in its fastest setup.
func headline(*options) []preset {
	// By default hashicorp/raft checks its snapshot threshold every two minutes, so never inside the window.
	snapshotting := variant{"hashicorp, with snapshots", "hashicorp", []string{"-snapshot-interval", "2s"}}
	row := func(name string, n int, flags ...string) preset {
		return preset{
			name: name, command: "cluster", flags: append(outstanding(n), flags...), finalists: 2,
			only: []string{copycat, "dragonboat"}, variants: []variant{snapshotting, etcdUnwatched, natsAcked},
		}
	}
	many := row("64 structures, 4,096 outstanding in total", 4096, "-structures", "64")
	many.only, many.variants = []string{copycat}, append([]variant{etcdUnwatched, natsAcked}, sparing...)
	return []preset{
		row("blocking, 256 callers", 256, "-blocking"),
		row("blocking, 4,096 callers", 4096, "-blocking"),
		row("blocking on a follower, 256 callers", 256, "-blocking", "-proposers", "follower"),
		row("pipelined, 4,096 outstanding", 4096),
		many,
	}
}

// amidFault is the load around a fault. The rate is given, and far less than the window has room for:
// proposals that were under way to the leader are answered by some systems after a time-out only, and
// those that come after it must not wait for that.
var amidFault = append(outstanding(3000), "-ops", "100")

func failover(*options) []preset {
	return []preset{{
		name: "the leader's process is killed, 100 operations a second", command: "failover", flags: amidFault, kind: "failover",
		only: []string{copycat, "hashicorp", "etcd", "dragonboat"}, variants: []variant{natsAcked},
	}}
}

// defaultRTT is the matrix of round trips of the scenario centers.
const defaultRTT = "30ms,70ms,100ms"

func centers(o *options) []preset {
	tuned := []variant{hashicorpPiped, etcdUnwatched, natsAcked}
	row := func(name, rtt string, flags ...string) preset {
		return preset{
			name: name, command: "wan", flags: append([]string{"-rtt", rtt, "-nodes", "1"}, flags...),
			only: []string{copycat, "dragonboat"}, variants: tuned,
		}
	}
	lossy := row("1,000 outstanding, 0.1 % of packets lost, 1 ms of jitter, 100 Mbit/s", o.rtt,
		"-outstanding", "1000", "-loss", "0.001", "-jitter", "1ms", "-rate", "100000000")
	lossy.losesPackets, lossy.seconds = true, 6  // for a dozen losses on each link
	lossy.only = append(lossy.only, "hashicorp") // more requests in flight can be a loss there
	// More is outstanding than a link holds, and less than it holds with its queue: a system can fill it, and need lose nothing.
	wide := row("16 KiB, 600 outstanding, 100 ms and 500 Mbit/s everywhere", "100ms,100ms,100ms",
		"-outstanding", "600", "-payload", "16384", "-rate", "500000000")
	wide.warmup = 5 // until TCP's window is open
	killed := row("the leader's process is killed, 100 operations a second in each other data center", o.rtt,
		append([]string{"-fault", "killed"}, amidFault...)...)
	killed.kind, killed.seconds = "failover", 16
	return []preset{
		row("1 outstanding, next to the leader", o.rtt, "-outstanding", "1"),
		row("1,000 outstanding, next to the leader", o.rtt, "-outstanding", "1000"),
		row("1,000 outstanding, in the second data center", o.rtt, "-outstanding", "1000", "-elsewhere"),
		lossy,
		wide,
		killed,
	}
}
