package whole

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

const ms, second = time.Millisecond, time.Second

// workload uses one structure, whose name is the workload's.
type workload struct {
	name string
	// begin returns what every process runs, and what checks the structure at the end. audit may be nil.
	begin func(w *world) (program, audit func(*client))
	// recreatable says that the invariants hold across a deletion and re-creation, and across an undo.
	recreatable bool
}

var workloads = []workload{
	{name: "channels", begin: channelWorkload},
	{name: "machine", begin: machineWorkload},
	{name: "map", begin: mapWorkload},
	{name: "expiry", begin: expiryWorkload},
	{name: "scratch", begin: scratchWorkload, recreatable: true},
	{name: "lock", begin: lockWorkload, recreatable: true},
	{name: "lock-set", begin: lockSetWorkload, recreatable: true},
	{name: "election", begin: electionWorkload, recreatable: true},
	{name: "group", begin: groupWorkload, recreatable: true},
	{name: "queue", begin: queueWorkload},
	{name: "log", begin: eventLogWorkload},
	{name: "backlog", begin: backlogWorkload},
	{name: "value", begin: valueWorkload},
	{name: "counter", begin: counterWorkload},
	{name: "names", begin: namesWorkload},
	{name: "store", begin: storeWorkload},
	{name: "erased-map", begin: erasedMapWorkload},
	{name: "erased-store", begin: erasedStoreWorkload},
	{name: "archive", begin: archiveWorkload},
	{name: "deploys", begin: deploysWorkload},
	{name: "bolt", begin: boltWorkload},
}

// features change how all workloads run. The operator's features are in operations.
var features = []string{
	"encryption", "cluster-key", "read-delay", "wan", "non-voter", "bootstrap-expect",
	"founding-faults", // under BootstrapExpect, nodes start late, are cut off, and give up or lose their disks
	"reopen",          // handles are closed and opened again, also amid calls
	"hasty",           // some calls have deadlines of milliseconds
	"require-quorum",  // some calls fail early without a quorum
	"allow-stale",     // some handles open the stored copy
	"commands",        // the CLI's data commands run beside the programs
	"handles",         // some subscribers on channels confirm their changes, and some have a nil provider
	"pauses",          // the readers of channels stop for seconds
	"fast-failover",   // some candidates of the election do without a lease
	"settle",          // the test waits until everything is cleaned up
}

// mode says how much goes wrong.
type mode string

const (
	storm       mode = "storm"
	oneByOne    mode = "one-by-one"
	resets      mode = "resets"
	maintenance mode = "maintenance"
)

// plan is what a seed has chosen.
type plan struct {
	seed    uint64
	mode    mode
	voters  int // nodes that may vote
	surplus int // the last of those, which a scale-in stops
	regions int // data centers, if the structures list some of them for their voters; otherwise 0
	length  time.Duration
	gap     time.Duration // between two faults of one kind
	ports   ports
	on      map[string]bool
}

func fixedPlan(seed uint64, voters int, length time.Duration, choices ...string) *plan {
	p := &plan{seed: seed, mode: storm, voters: voters, length: length, gap: length / 3, on: map[string]bool{}}
	p.force(true, choices...)
	return p
}

func newPlan(seed uint64) *plan {
	p := fixedPlan(seed, 0, 60*second)
	p.mode = virtual.Pick(p.rand("mode"), storm, storm, storm, storm, oneByOne, resets, maintenance, maintenance)
	p.voters = virtual.Pick(p.rand("voters"), 3, 3, 4, 5)
	p.gap = virtual.Pick(p.rand("gap"), 15*second, 30*second, 50*second)
	p.ports = drawPorts(p.rand("ports"))
	var names []string
	for _, w := range workloads {
		names = append(names, w.name)
	}
	p.choose(0.2, names)
	p.choose(0.4, features)
	p.choose(0.3, slices.Collect(maps.Keys(operations)))
	switch p.mode {
	case resets:
		p.force(true, "reset")
		p.gap = 4 * second
	case maintenance:
		p.force(false, "hasty", "recreate", "replace", "jobs", "pauses")
		p.choose(0.6, []string{"rolling-restart", "leave"})
		p.voters, p.gap = max(p.voters, 4), 15*second
	default:
		names = []string{"wipe", "leave", "rotate-while-down"}
		for _, f := range slices.Concat(virtual.Faults, virtual.Degradations) {
			names = append(names, f.Name)
		}
		p.choose(0.22, names)
	}
	p.force(p.rand("cache").IntN(5) == 0, "no-cache") // every read of a log misses the cache
	if p.rand("nat").IntN(3) == 0 {                   // pods and jobs only dial out, and their routers change addresses
		p.force(true, "dial-out", "non-voter")
		p.force(p.mode != maintenance, "new-router-address")
	}
	if p.on["founding-faults"] {
		p.force(true, "bootstrap-expect")
	}
	if p.on["rotate-while-down"] {
		p.force(true, "encryption")
	}
	if p.on["clock-step"] { // an epoch assumes that the clocks are not behind those of an earlier one
		p.force(false, "recreate", "replace")
	}
	return p
}

func (p *plan) rand(name string) *rand.Rand { return virtual.Rand(p.seed, name) }

// choose draws a number for each name, and takes those below chance, or else the lowest.
func (p *plan) choose(chance float64, names []string) {
	lowest, least := "", 1.0
	for _, name := range names {
		drawn := p.rand("choose " + name).Float64()
		if p.force(drawn < chance, name); drawn < least {
			lowest, least = name, drawn
		}
	}
	p.force(true, lowest)
}

func (p *plan) force(on bool, names ...string) {
	for _, name := range names {
		if p.on[name] = true; !on {
			delete(p.on, name)
		}
	}
}

func (p *plan) nodes() int {
	return p.voters + p.nonVoters()
}

// nonVoters counts the NonVoting nodes, which follow the others.
func (p *plan) nonVoters() int {
	switch {
	case p.on["fleet"]:
		return fleetPods
	case p.on["pods"]:
		return dataCenters
	case p.on["non-voter"]:
		return 1
	}
	return 0
}

func (p *plan) String() string {
	return fmt.Sprintf("seed %d: %s on %d nodes, %s, %v", p.seed, p.mode, p.nodes(), cmp.Or(p.ports, "two ports"), slices.Sorted(maps.Keys(p.on)))
}

const dataCenters = 3

func (p *plan) dataCenters() int { return cmp.Or(p.regions, dataCenters) }

func dataCenter(number int) string { return fmt.Sprint("dc", number) }

// replaceAfter is short among regions and for absences, so that votes move and return while the faults last.
func (p *plan) replaceAfter() time.Duration {
	if p.regions > 0 || p.on["absence"] {
		return virtual.Pick(p.rand("replace"), 5*second, 10*second)
	}
	return virtual.Pick(p.rand("replace"), 5*second, 15*second, time.Minute)
}

const fewestSnapshotEntries = 10

func (p *plan) configure(node int, cfg *copycat.Config) {
	cfg.NodeName, cfg.DataCenter = fmt.Sprint("n", node), p.dataCenter(node)
	cfg.NonVoting = node >= p.voters && node < p.nodes()
	cfg.ReplaceAfter = p.replaceAfter()
	p.configurePorts(p.rand(fmt.Sprint("ports of ", node)), node, cfg)
	cfg.SnapshotEntries = virtual.Pick[uint64](p.rand("snapshots"), fewestSnapshotEntries, 40, 200, 0)
	if p.on["bulk"] || p.on["flood"] { // with a lower count, no snapshot is optional, and a flood takes hundreds
		cfg.SnapshotEntries = 0
	}
	if p.on["bootstrap-expect"] {
		cfg.BootstrapExpect = p.voters
	}
	if p.on["wan"] {
		cfg.Profile = copycat.WAN
	}
	if p.on["cluster-key"] {
		cfg.ClusterKey = []byte("a key of sixteen")
	}
}

// latency is 15 to 50 ms between data centers.
func (p *plan) latency(a, b int) time.Duration {
	if p.dataCenter(a) == p.dataCenter(b) {
		return 300 * time.Microsecond
	}
	return virtual.Between(p.rand(fmt.Sprint("latency ", (a+b)%p.dataCenters())), 15*ms, 50*ms)
}

func (p *plan) placement() []copycat.AllocationOption {
	var options []copycat.AllocationOption
	if p.on["read-delay"] {
		options = append(options, copycat.WithReadDelay(250*ms))
	}
	if p.on["five-voters"] {
		options = append(options, copycat.WithVoters(5))
	}
	if p.regions > 0 {
		options = append(options, copycat.WithVoterDataCenters(p.drawList(p.rand("list"))...))
	}
	return options
}

// ttl is that of sessions. One that a rolling restart's election could outlast would end leases during maintenance.
func (p *plan) ttl() time.Duration {
	if p.mode == maintenance {
		return 10 * second
	}
	return virtual.Pick(p.rand("ttl"), 2*second, 6*second, 10*second)
}
