package compare

import (
	"slices"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/report"
)

// The systems are named after their directories in bench/peers, and the last release after its commit.
const (
	copycat     = "copycat"
	hashiraft   = "hashiraft"   // CopyCat under its adapter for hashicorp/raft
	copycatbolt = "copycatbolt" // CopyCat under its adapter for bbolt, in bench/bolt
	hashicorp   = "hashicorp"
	etcd        = "etcd"
	nats        = "nats"
	dragonboat  = "dragonboat"
)

var systems = []string{copycat, hashiraft, copycatbolt, hashicorp, etcd, nats, dragonboat, lastRelease}

// scenario is a named set of cases.
type scenario struct {
	name, about     string
	cases           []preset
	seconds, warmup float64 // defaults for its cases
	dir             string  // for the nodes' files; empty: where -dir says
	extra           bool    // it is no part of "all"
	partOf          string  // another scenario whose name selects this one too
	plot            func(*report.Comparison) *report.Plot
}

// preset is one case: its flags, and who takes part.
type preset struct {
	name string
	// command of bench that takes the flags and starts a process for each node; empty: the system's program takes them.
	command         string
	flags           []string
	kind            string        // selects the metrics; empty: report.KindLoad
	entrants        []entrant     // the first is compared with the others
	onRequest       []entrant     // they take part only if -systems names them
	seconds, warmup float64       // 0: the scenario's
	peerWarmup      float64       // caps the warm-up of the peers; 0: no cap
	atOnce          int           // runs that may overlap, each on its own network; only for a case that counts bytes
	fixed           bool          // its window is needed in full, whatever the command line says
	structures      int           // for -most; 0: few
	setup           time.Duration // time limit for starting and stopping; 0: defaultSetup
	needsNamespaces bool          // it loses or counts packets, or depends on TCP's congestion window
	pinned          bool          // each run is restricted to one CPU; the name must say so, for the table and the journal
}

// entrant is a system with its own flags. A variant's name is that of the system, a comma, and the difference.
type entrant struct {
	name, system string
	flags        []string
}

func plain(system string) entrant { return entrant{name: system, system: system} }

func variant(system, difference string, flags ...string) entrant {
	return entrant{system + ", " + difference, system, flags}
}

var (
	ours = plain(copycat)
	// By default hashicorp/raft checks its snapshot threshold every two minutes, so never inside the window.
	hashicorpSnapshots = variant(hashicorp, "with snapshots", "-snapshot-interval", "2s")
	hashicorpCounter   = entrant{hashicorp, hashicorp, []string{"-counter"}}
	etcdUnwatched      = variant(etcd, "no watchers", "-watch=false")
	// More requests in flight may help where latency is high, say the authors of hashicorp/raft.
	hashicorpPiped = variant(hashicorp, "130 in flight", "-in-flight", "130")
	// The servers choose where a consumer is served from, which may be a round trip away.
	natsAcked = variant(nats, "acknowledged", "-settle", "ack")
	// By default raft-wal and Tan reserve 64 MiB of disk for each replica.
	hashicorpSmall   = variant(hashicorp, "segments of 4 MiB", "-segment-size", "4194304")
	dragonboatPebble = variant(dragonboat, "Pebble", "-log", "pebble")
	// Its default queues and heartbeats would exhaust the machine with 30,000 replicas.
	dragonboatCrowded = variant(dragonboat, "tuned", "-log", "pebble", "-queues", "16", "-tick", "1000")
)

// outstanding is the flag -outstanding, followed by more.
func outstanding(n int, more ...string) []string {
	return append([]string{"-outstanding", strconv.Itoa(n)}, more...)
}

func scenarios(o *options) []scenario { return append(published(), extras(o)...) }

// Arguments are the flags that the scenarios give a system's program, one set
// for each case that it takes part in.
func Arguments(system string) (out [][]string) {
	for _, s := range scenarios(&options{logBytes: 1 << 30, snapshotBytes: 1 << 30}) {
		s.admitAll()
		for _, p := range s.cases {
			if p.command != "" {
				p.flags = nil // they are that command's
			}
			for _, e := range p.among([]string{system}) {
				out = append(out, slices.Concat(p.flags, e.flags))
			}
		}
	}
	return out
}

// selectedBy reports whether a name in -scenario includes this one.
func (s *scenario) selectedBy(name string) bool {
	if name == "all" {
		return !s.extra
	}
	return name == s.name || (s.partOf != "" && name == s.partOf)
}

// admitAll enters the systems that take part only on request.
func (s *scenario) admitAll() {
	for i := range s.cases {
		p := &s.cases[i]
		for _, e := range p.onRequest {
			if len(p.among([]string{e.system})) == 0 {
				p.entrants = append(p.entrants, e)
			}
		}
	}
}

// among returns the case's entrants of some systems, in the order of those.
func (p *preset) among(systems []string) (out []entrant) {
	for i, system := range systems {
		for _, e := range p.entrants {
			if e.system == system && slices.Index(systems, system) == i {
				out = append(out, e)
			}
		}
	}
	return out
}
