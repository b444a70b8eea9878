package copycattest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// Simulation is a cluster in virtual time, with its network and disks in memory. Nodes are numbered from 0.
// A message takes 0.5 ms and a sync 0.25 ms, until the test changes that.
//
// Like testing.T's Fatal, a method that is misused or fails ends the calling goroutine, so call Start from the test's own.
type Simulation struct {
	t *testing.T
	c *virtual.Cluster
}

// Simulate starts a cluster of 1 to 250 nodes in a testing/synctest bubble and calls test there. The nodes run
// the production code, but open no socket and no file. Time is virtual: it advances when all goroutines wait, so
// time.Sleep and timeouts take only the CPU time of the work that happens meanwhile.
//
// The nodes are named "node 0" and so on, and each has a data center of its own ("dc1" and so on). Each change is called once
// for each node, in order, and may alter its configuration. The test may keep that pointer and alter the configuration
// while the node is down, for its next Start. It may set SinglePort, and a name as the Hostname, which the simulation resolves.
// The network's faults do not reach a Listener or Dial of the test's own.
//
// When test is called, the nodes know one another. Afterwards they are shut down, with the handles
// that are still open. The test's own goroutines must end by then, or with t.Context. A failed test prints its
// failure, then the faults with their times, then the nodes' logs. Call t.Run and t.Parallel outside Simulate.
//
// Virtual time cannot advance while a goroutine waits for a sync.Mutex, for real I/O, or for a channel from outside
// the bubble, or while it computes. After 8 s of such a wait, or 30 s of computing, Simulate fails the test and names
// the goroutine. It also fails a test that waits in one call of CopyCat for two virtual hours while nodes are down or cut off.
func Simulate(t *testing.T, nodes int, test func(t *testing.T, c *Simulation), change ...func(*copycat.Config)) {
	t.Helper()
	configure := func(i int, cfg *copycat.Config) {
		cfg.NodeName = virtual.DefaultName(i)
		for _, f := range change {
			f(cfg)
		}
	}
	virtual.Run(t, virtual.Options{Nodes: nodes, Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
		test(t, &Simulation{t, c})
	})
}

func (s *Simulation) check(node int) int {
	s.t.Helper()
	if node < 0 || node >= s.c.Len() {
		s.t.Fatalf("copycattest: no node %d among %d", node, s.c.Len())
	}
	return node
}

// Node returns a node's current process. While the node is down, that is the ended one, whose calls return ErrClosed.
func (s *Simulation) Node(node int) copycat.CopyCat {
	s.t.Helper()
	return s.c.Node(s.check(node))
}

// SetLatency sets the time that a message takes between two nodes, each way.
func (s *Simulation) SetLatency(a, b int, oneWay time.Duration) {
	s.t.Helper()
	if oneWay < 0 {
		s.t.Fatalf("copycattest: the latency %v is negative", oneWay)
	}
	s.c.SetLatency(s.check(a), s.check(b), oneWay)
}

// Cut cuts the link between two nodes in both directions, until Heal. A third node may relay their traffic.
func (s *Simulation) Cut(a, b int) {
	s.t.Helper()
	s.c.Cut(s.check(a), s.check(b))
}

// Isolate cuts all links of a node, until Heal.
func (s *Simulation) Isolate(node int) {
	s.t.Helper()
	s.c.Isolate(s.check(node))
}

// MoveBehindNAT puts a node behind a router of its own: nobody can dial the node, and its open connections are
// silently lost. Each further call gives the router a new address, with the same effect. Heal does not undo it.
//
// Only a NonVoting node works there. Clear its Hostname, as a program behind NAT does. With a Hostname, the node is
// cut off until its next Start, which falls back to dialing out.
func (s *Simulation) MoveBehindNAT(node int) {
	s.t.Helper()
	s.c.MoveBehindNAT(s.check(node))
}

// Heal restores all links. Latencies stay.
func (s *Simulation) Heal() { s.c.Heal() }

// Stop shuts a node down in order. It does nothing if the node is down. Like any Shutdown, it moves votes where a
// structure would lose its quorum, so use Crash or Kill to take a quorum away.
func (s *Simulation) Stop(node int) {
	s.t.Helper()
	s.c.Stop(s.check(node))
}

// Crash cuts a node's power. Its disk loses what was not synced, and the other nodes get no notice. Its handles fail,
// but the test's goroutines go on.
func (s *Simulation) Crash(node int) {
	s.t.Helper()
	s.c.Crash(s.check(node))
}

// Kill ends a node's process, as SIGKILL does. Its connections are reset and new ones are refused, so the other nodes
// notice at once. Its disk keeps all that was written. Its handles fail, but the test's goroutines go on.
func (s *Simulation) Kill(node int) {
	s.t.Helper()
	s.c.Kill(s.check(node))
}

// Wipe crashes a node and replaces its disk with an empty one. Started again, it joins as a new node, for which
// another one must be reachable.
func (s *Simulation) Wipe(node int) {
	s.t.Helper()
	s.c.Wipe(s.check(node))
}

// Start starts a node that is down, and returns the new process. Open the structures again, as a starting program
// does. Start does not wait for a quorum. A node that does not start ends the test.
func (s *Simulation) Start(node int) copycat.CopyCat {
	s.t.Helper()
	if err := s.c.Start(s.check(node)); err != nil {
		s.t.Fatalf("copycattest: %v", err)
	}
	return s.c.Node(node)
}

// FillDisk leaves a node's disk no free space, until FreeDisk. The node can still use the space that it has allocated.
func (s *Simulation) FillDisk(node int) {
	s.t.Helper()
	s.c.FillDisk(s.check(node), 0)
}

// FreeDisk undoes FillDisk.
func (s *Simulation) FreeDisk(node int) {
	s.t.Helper()
	s.c.FreeDisk(s.check(node))
}

// SlowDisk makes each sync of a node's files take d. Zero restores the usual speed.
func (s *Simulation) SlowDisk(node int, d time.Duration) {
	s.t.Helper()
	s.c.SlowDisk(s.check(node), d)
}

// InjectFaults injects random faults for d: cut links, reset connections, restarts, crashes of one or all nodes, and
// full, slow or failing disks. They overlap, and none destroys committed data. The seed decides their schedule, but not
// the order of goroutines, so a failure may take several runs to repeat.
//
// Meanwhile workload runs on every running node, in a goroutine of its own, and again after each restart. Its context
// ends when the node goes down or the faults are over. It may be nil.
//
// Structures that change get a snapshot every few seconds, unless the test has set Config.SnapshotEntries. Changes
// are applied between Capture and its write, restarts load snapshots, and so do running copies that were cut off.
// Digests are compared. The test fails if a state machine panics or copies diverge.
//
// InjectFaults returns when it has undone its faults and every workload has returned.
func (s *Simulation) InjectFaults(seed uint64, d time.Duration, workload func(ctx context.Context, node int, cc copycat.CopyCat)) {
	s.t.Helper()
	if d < time.Second {
		s.t.Fatalf("copycattest: InjectFaults needs at least a second, not %v", d)
	}
	defer s.watchCopies()()
	interval := min(d/4, snapshotInterval)
	defer s.takeSnapshots(interval)()
	s.c.DelaySnapshots(interval / 2)
	defer s.c.DelaySnapshots(0)
	if workload != nil {
		defer s.c.Deploy(func(ctx context.Context, p *virtual.Process) { workload(ctx, p.Index, p.Node) })()
	}
	storm := virtual.Storm{Seed: seed, Length: d, Gap: min(d, 3*time.Minute), Faults: virtual.Faults}
	if s.c.Len() >= 3 { // the others must keep a quorum, or the isolated node misses nothing
		ctx, cancel := context.WithTimeout(s.t.Context(), d)
		defer cancel()
		fault := fallBehind(ctx)
		storm.Faults = append(slices.Clip(storm.Faults), fault)
		storm.Gaps = map[string]time.Duration{fault.Name: fallBehindGap}
	}
	s.c.Inject(storm)
}
