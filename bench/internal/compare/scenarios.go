package compare

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/report"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// The systems, in the order of the tables; what others are compared with is the first.
var systems = []string{copycat, "hashicorp", "etcd", "nats", "dragonboat", report.Yardstick}

const copycat = "copycat"

// scenario is a named set of cases.
type scenario struct {
	name, about string
	cases       func(o *options) []preset
	// seconds and warmup are the defaults of this scenario; 0: those of the command.
	seconds, warmup float64
	quick           float64 // seconds with -quick; 0: one
	// dir is where the nodes' files lie; empty: where -dir says.
	dir      string
	rounds   int  // by default; 0: defaultRounds
	overview bool // ends with one Markdown table of all cases
}

// preset is one case: its flags, and who takes part.
type preset struct {
	name  string
	flags []string
	kind  string // as -measure has it, or report.Beside; empty: load
	x     float64
	// only names the systems that take part; nil: all but the yardstick.
	only []string
	// variants are systems that take part with more flags.
	variants []variant
	seconds  float64  // of this case, whatever the others have; 0: as they have
	warmup   float64  // that this case needs at least
	link     wan.Link // between any two nodes; zero: plain loopback
	// command of bench that takes the flags, and starts a process for each node; empty: the system's program takes them.
	command      string
	losesPackets bool // which only namespaces do
	// finalists is how many of the fastest peers go on after the first round; 0: all.
	finalists int
}

type variant struct {
	name, system string
	flags        []string
}

var (
	twoDetached   = variant{"copycat, two detached", copycat, []string{"-subscribers", "1"}}
	stateMachine  = variant{"copycat, state machine", copycat, []string{"-api", "machine"}}
	etcdUnwatched = variant{"etcd, no watchers", "etcd", []string{"-watch=false"}}
	// More requests in flight may help where latency is high, say its authors; 130 was their default once.
	hashicorpPiped = variant{"hashicorp, 130 in flight", "hashicorp", []string{"-in-flight", "130"}}
	// The servers choose where a consumer is served from, which may be a round trip away.
	natsAcked = variant{"nats, acknowledged", "nats", []string{"-settle", "ack"}}
)

func scenarios() []scenario {
	return []scenario{
		{name: "headline", about: "Three nodes, one process each, over loopback TCP; 128 B, fsynced by a majority. Proposals come from inside the nodes' processes. CPU time and peak RSS are summed over the three. Every peer runs in the first round, and the two fastest of each row in the later ones.", cases: headline, seconds: 10, warmup: 2, rounds: 3, overview: true},
		{name: "lan", about: "Three nodes in one process, loopback TCP, every commit fsynced by a majority; all three nodes subscribe and apply.", cases: lan},
		{name: "limits", about: "The rows of lan, with the best peer of each, beside synced copies without any consensus (bench/bare).", cases: limits},
		{name: "memory", about: "One structure, 128 B, with files in memory (/dev/shm, on Linux), where a sync takes no time: what the software itself takes.", cases: memory, dir: memoryDir},
		{name: "curve", about: "Throughput against latency: one structure, 128 B, from 1 to 16,384 outstanding proposals.", cases: curve},
		{name: "groups", about: "From one to many structures, at the same load of 4,096 outstanding proposals of 128 B in total; with 10,000 structures, one for each. etcd has one group for all of them: a structure is a range of keys there.", cases: groups},
		{name: "rate", about: "From one to many structures, at the same number of operations a second in total, spread evenly; latency counts from when each was due.", cases: rate},
		{name: "idle", about: "Structures that nothing is proposed to, on three nodes in one process: processor time of all three together, resident memory for each replica, creation, and reopening after all nodes were closed. Woken: the median latency of one proposal to an idle structure, of 100 at most; awake: of the next one to it.", cases: idle, warmup: idleWarmup},
		{name: "subscribers", about: "One structure with more and more subscribers, spread over three nodes; 128 B, 256 outstanding.", cases: subscribers},
		{name: "structures", about: "The ready-made map, queue and lock beside etcd and NATS, with blocking callers spread over three nodes: 10,000 keys, values of 128 B, and a lock for each caller. NATS KV's gets are not linearizable, and its lock is two compare-and-swaps without expiry.", cases: structures},
		{name: "failover", about: "A process for each node; that of the leader is killed (SIGKILL) a third into the window: the longest time that a proposer on another node had nothing applied. Processor time and memory are of the proposer's process alone.", cases: failover, seconds: 18, warmup: 1, quick: 18},
		{name: "recovery", about: "All nodes are closed and opened again, in one process. What peers have written is in the page cache then; CopyCat's log is read from the disk, since it was written past that cache.", cases: recovery, seconds: 1},
		{name: "backpressure", about: "CopyCat under more load than it can carry, and beside a structure in trouble.", cases: backpressure},
		{name: "distance", about: "Three nodes in one process, with a round trip of 30 ms between any two: the process has a network namespace whose loopback goes through a relay (TCP is cubic). That needs root.", cases: distance},
		{name: "centers", about: "Three data centers with one node each, in processes of their own behind an emulated network; the leader is in the first. What is sent and used is of the proposer's process alone.", cases: centers},
		{name: "soak", about: "Memory and disk over time, under a steady load: the most that they held in the first and in the second half of it.", cases: soak, seconds: 300, quick: 11},
	}
}

func outstanding(n int) []string { return []string{"-outstanding", strconv.Itoa(n)} }

func lan(*options) []preset {
	return []preset{
		{name: "1 structure, 128 B, 1 outstanding", flags: outstanding(1), variants: []variant{stateMachine, twoDetached, etcdUnwatched}},
		{name: "128 B, 256 outstanding", flags: outstanding(256), variants: []variant{stateMachine, twoDetached, etcdUnwatched}},
		{name: "128 B, 4,096 outstanding", flags: outstanding(4096), variants: []variant{stateMachine, twoDetached, etcdUnwatched}},
		{name: "1 KiB, 1,024 outstanding", flags: append(outstanding(1024), "-payload", "1024"), variants: []variant{stateMachine, twoDetached}},
		{name: "64 structures, 128 B, 4,096 outstanding in total", flags: append(outstanding(4096), "-structures", "64"), variants: []variant{stateMachine, dragonboatPebble, etcdUnwatched}},
		{name: "proposers on a follower, 128 B, 256 outstanding", flags: append(outstanding(256), "-proposers", "follower"), variants: []variant{stateMachine}},
	}
}

// limits has the yardstick as it was fastest for each row: few proposals in one batch, many in two.
func limits(o *options) []preset {
	few := variant{report.Yardstick, report.Yardstick, []string{"-proposers", "leader"}}
	many := variant{report.Yardstick, report.Yardstick, []string{"-batches", "2"}}
	hashicorp, dragonboat := variant{"hashicorp", "hashicorp", nil}, variant{"dragonboat", "dragonboat", nil}
	rows := lan(o)
	for i, others := range [][]variant{
		{hashicorp, etcdUnwatched, few}, {dragonboat, few}, {dragonboat, many}, {hashicorp, many}, {dragonboatPebble, many}, {dragonboat, few},
	} {
		rows[i].only, rows[i].variants = []string{copycat}, others
	}
	return rows
}

func structures(*options) []preset {
	row := func(name, call string, callers int) preset {
		return preset{name: name, flags: append(outstanding(callers), "-proposers", "all", "-call", call), only: []string{copycat, "etcd", "nats"}}
	}
	queue := row("queue put, take and ack, 256 callers", "queue", 256)
	queue.only = []string{copycat, "nats"}
	return []preset{
		row("puts, 256 callers", "put", 256),
		row("gets, 256 callers", "get", 256),
		queue,
		row("keyed lock and unlock, 256 callers", "keyed-lock", 256),
		row("uncontended lock and unlock, 256 callers", "lock", 256),
		row("uncontended lock and unlock, 1 caller", "lock", 1),
	}
}

const memoryDir = "/dev/shm"

func memory(*options) []preset {
	if info, err := os.Stat(memoryDir); err != nil || !info.IsDir() {
		return nil
	}
	return []preset{
		{name: "1 outstanding, no disk", flags: outstanding(1)},
		{name: "256 outstanding, no disk", flags: outstanding(256)},
	}
}

func curve(*options) (out []preset) {
	for _, n := range []int{1, 4, 16, 64, 256, 1024, 4096, 16384} {
		out = append(out, preset{name: fmt.Sprintf("%d outstanding", n), flags: outstanding(n), x: float64(n)})
	}
	return out
}

// sparing are the peers with a log for each raft group, set up for many of them:
// as they come, raft-wal and Tan reserve 64 MiB of the disk for each replica.
var sparing = []variant{
	{"hashicorp, segments of 4 MiB", "hashicorp", []string{"-segment-size", "4194304"}},
	dragonboatPebble,
}

var dragonboatPebble = variant{"dragonboat, Pebble", "dragonboat", []string{"-log", "pebble"}}

const (
	// fewGroups is up to where a log of 64 MiB for each of three replicas fits on
	// most disks, and manyGroups where peers with a raft group for each structure
	// are still measured: more take minutes to start, and gigabytes.
	fewGroups  = 100
	manyGroups = 1000
)

// contend picks the peers, and how they are set up, by the number of structures.
func (p *preset) contend(structures int, withoutGroups ...string) {
	switch {
	case structures > manyGroups:
		p.only = withoutGroups
	case structures > fewGroups:
		p.only = []string{copycat, "etcd", "nats"}
		p.variants = append(p.variants, sparing...)
	case structures > 1:
		p.variants = append(p.variants, dragonboatPebble)
	}
}

func groups(*options) (out []preset) {
	for _, n := range []int{1, 8, 64, 256, 1000, 10000} {
		p := preset{name: fmt.Sprintf("%d structures", n), flags: append(outstanding(max(4096, n)), "-structures", strconv.Itoa(n)), x: float64(n)}
		p.contend(n, copycat, "etcd")
		p.variants = append(p.variants, etcdUnwatched)
		out = append(out, p)
	}
	return out
}

// evenRate is what each of the systems carries with 1,000 structures on two processors.
const evenRate = "10000"

func rate(*options) (out []preset) {
	for _, n := range []int{1, 8, 64, 256, 1000} {
		p := preset{
			name:  fmt.Sprintf("%d structures, %s operations a second", n, evenRate),
			flags: append(outstanding(16384), "-rate", evenRate, "-structures", strconv.Itoa(n)), x: float64(n),
		}
		p.contend(n)
		p.variants = append(p.variants, etcdUnwatched)
		out = append(out, p)
	}
	return out
}

// Idle structures are left alone for longer than dragonboat's shards take to
// fall quiet: twenty times their election time-out of a second.
const idleWarmup = 30

func idle(*options) (out []preset) {
	for _, n := range []int{1, 100, 1000, 10000} {
		p := preset{name: fmt.Sprintf("%d structures", n), flags: []string{"-measure", "idle", "-structures", strconv.Itoa(n), "-wake", "100"}, kind: "idle", x: float64(n)}
		p.variants = []variant{{"copycat, no subscriptions", copycat, []string{"-detached"}}}
		p.contend(n, none)
		out = append(out, p)
	}
	return out
}

func subscribers(*options) (out []preset) {
	for _, n := range []int{1, 3, 10, 50, 200} {
		out = append(out, preset{
			name: fmt.Sprintf("%d subscribers", n), flags: append(outstanding(256), "-subscribers", strconv.Itoa(n)), x: float64(n),
			only: []string{copycat, "etcd", "nats"},
		})
	}
	return out
}

func recovery(o *options) []preset {
	log, snapshot := strconv.FormatInt(o.logBytes, 10), strconv.FormatInt(o.snapshotBytes, 10)
	common := append(outstanding(1024), "-payload", "1024", "-measure", "recovery")
	const never = "1000000000"
	return []preset{
		{
			name: fmt.Sprintf("a log of %d MB, no snapshot", o.logBytes>>20), flags: append(common[:len(common):len(common)], "-fill", log), kind: "recovery",
			only: []string{"nats"},
			variants: []variant{
				etcdUnwatched, // watchers would take hours for a million revisions; so its time is that of the proposer's node
				{copycat, copycat, []string{"-snapshot-entries", never, "-snapshot-bytes", never + "000"}},
				{"hashicorp", "hashicorp", []string{"-snapshot-entries", never}},
				{"dragonboat", "dragonboat", []string{"-snapshot-entries", never}},
			},
		},
		{
			name:  fmt.Sprintf("a snapshot of %d MB", o.snapshotBytes>>20),
			flags: append(common[:len(common):len(common)], "-fill", "12000000", "-state", snapshot), kind: "recovery",
			only: []string{none},
			variants: []variant{
				{copycat, copycat, []string{"-snapshot-entries", "10000"}},
				{"hashicorp", "hashicorp", []string{"-snapshot-entries", "10000"}},
				{"dragonboat", "dragonboat", []string{"-snapshot-entries", "10000"}},
			},
		},
	}
}

// none in a preset's only: just its variants take part.
const none = "none"

func backpressure(o *options) []preset {
	eight := append(outstanding(1024), "-structures", "8")
	large := strconv.FormatInt(o.snapshotBytes, 10)
	const long = 60
	const overload = "2.5" // of what is taken in the warm-up, which is up to a fifth less than later
	const inFlight = 40    // a snapshot of 1 GiB is written for 16 s, and then sent to two nodes for 32
	// Only with the third one is the log behind them as long as it gets, and moves to the cold store.
	const threeSnapshots = 130
	return []preset{
		{name: "128 B, 16,384 outstanding: what it can carry", flags: outstanding(16384), only: []string{copycat}, seconds: long / 4},
		{name: "128 B, twice as much offered, for a minute", flags: append(outstanding(1<<20), "-overload", overload, "-sample", "5"), only: []string{copycat}, seconds: long},
		{
			name: "8 structures, 1,024 outstanding in total, alone and beside structures in trouble", flags: eight, kind: report.Beside, only: []string{copycat}, seconds: inFlight,
			variants: []variant{
				{"copycat, beside a stuck consumer", copycat, []string{"-beside", "stuck"}},
				{"copycat, beside that and a large snapshot", copycat, []string{"-beside", "both", "-beside-bytes", large}},
				{"copycat, beside 50 MB of changes a second", copycat, []string{"-beside", "snapshots", "-beside-bytes", "1024"}},
			},
		},
		// It takes no turns with those: what it writes can slow the disk down for whatever runs next.
		{
			name:  "the same beside 50 MB of changes a second, with large snapshots in flight",
			flags: slices.Concat(eight, []string{"-beside", "snapshots", "-beside-bytes", large}), only: []string{copycat}, seconds: threeSnapshots,
		},
	}
}

func distance(*options) []preset {
	link := wan.Link{Delay: 15 * time.Millisecond}
	lossy := wan.Link{Delay: link.Delay, Loss: 0.001}
	return []preset{
		{name: "1 outstanding, at the leader", flags: outstanding(1), link: link, variants: []variant{natsAcked}},
		{name: "1 outstanding, at a follower", flags: append(outstanding(1), "-proposers", "follower"), link: link, variants: []variant{hashicorpPiped, natsAcked}},
		{name: "1,000 outstanding, at the leader", flags: outstanding(1000), link: link, variants: []variant{hashicorpPiped, natsAcked}},
		{name: "1,000 outstanding, at the leader, 0.1 % of packets lost", flags: outstanding(1000), link: lossy, variants: []variant{hashicorpPiped, natsAcked}},
		{
			name: "20 idle structures are woken", flags: []string{"-measure", "idle", "-structures", "20", "-wake", "20"}, kind: "idle", link: link,
			only: []string{copycat, "dragonboat"}, seconds: idleWarmup, // the others never fall quiet
		},
	}
}

// The rate of the soak is given, so that all have written the same when they are
// compared: 6.5 MB a second, of which logs turn over many times in an hour, and few
// enough operations that most of the machine is idle. CopyCat's snapshots are due
// after 64 MiB, too; those of hashicorp/raft and dragonboat after a number of
// entries alone, which is set to as many as have that size. etcd and NATS keep all
// that was ever proposed unless they are told not to: etcd would have filled its quota
// after 20 minutes.
func soak(*options) []preset {
	due := []string{"-snapshot-entries", "1000"}
	cached := append([]string{"-log-cache", "512"}, due...) // of 64 KiB each: 32 MiB, as CopyCat's
	return []preset{{
		name:  "64 KiB, 100 operations a second",
		flags: append(outstanding(64), "-payload", "65536", "-rate", "100", "-sample", "5"),
		only:  []string{copycat},
		variants: []variant{
			{"hashicorp", "hashicorp", cached}, {"dragonboat", "dragonboat", due},
			{"etcd", "etcd", []string{"-retention", "1m"}}, {"nats", "nats", []string{"-max-bytes", "67108864"}},
		},
	}}
}

// Arguments are the flags that the scenarios give a system's program, one set
// for each case that it takes part in.
func Arguments(system string) (out [][]string) {
	for _, s := range scenarios() {
		for _, p := range s.cases(&options{logBytes: 1 << 30, snapshotBytes: 1 << 30}) {
			all, of := contenders(&p, []string{system})
			if p.command != "" {
				p.flags = nil // they are that command's
			}
			for i := range of {
				out = append(out, append(append([]string(nil), p.flags...), all[i].Flags...))
			}
		}
	}
	return out
}
