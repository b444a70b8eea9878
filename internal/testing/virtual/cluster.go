// Package virtual runs whole nodes in a testing/synctest bubble, on a network and disks in memory.
// copycattest.Simulate is its public face. The project's tests use it directly for the faults that users do not get.
//
// A machine keeps its disk, its clock and, until Move, its address across restarts.
// A process is one run of a node on a machine.
package virtual

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// MaxNodes is the number of addresses in the simulated subnet.
	MaxNodes = 250
	// Messages and syncs take time, so that a loop of writes advances the clock.
	defaultLatency, defaultSync = 500 * time.Microsecond, 250 * time.Microsecond

	controlPort   = "11985"
	startPatience = 2 * time.Minute
)

// Options describe a cluster.
type Options struct {
	Nodes int
	// Configure may change a node's configuration, once. Node i starts in data center "dc<i+1>".
	Configure func(i int, cfg *copycat.Config)
	// Log takes the nodes' logs and the faults. It must be safe for concurrent use. By default a failed or verbose
	// test prints them at its end.
	Log io.Writer
	// Seed, unless it is zero, decides the random part of the node IDs, and which packets are lost.
	Seed uint64
	// Found, if set, starts the machines for the first time.
	Found func(context.Context, *Cluster) error
	// LevelsBehind makes the first nodes advertise an earlier release's feature level, until SetLevel.
	LevelsBehind uint32
	// SlowClockThreshold replaces that of raftgroup.Config, so that a few structures count as many.
	SlowClockThreshold int
	// NoLogCache makes every read of a log miss the cache.
	NoLogCache bool
	// Tick is the watchdog's unit of real time. Default: a second.
	Tick time.Duration
}

// Cluster is a simulated cluster. Its methods are safe for concurrent use, as long as no two of them start or stop
// the same machine at once.
type Cluster struct {
	Net *memnet.Network

	t      *testing.T
	log    io.Writer
	seed   uint64
	began  time.Time
	pulse  atomic.Int64 // the virtual time in nanoseconds, for the watchdog
	silent atomic.Bool  // the test has ended, and must not be logged to
	tasks  sync.WaitGroup

	snapshotDelay      atomic.Int64 // see DelaySnapshots
	slowClockThreshold int
	noLogCache         bool

	adding   sync.Mutex // held by Add
	mu       sync.Mutex // never held across a wait
	machines []*machine
	cuts     map[*cut]bool
	program  *program
	schedule []string
	changed  time.Time         // of the schedule
	nodeIDs  map[string]string // the name of each node that has run
	names    map[string]string // the IP address of each Hostname
	outages  []*nameOutage
	moves    int
	onError  func(node string, err error)

	jumpedAt atomic.Pointer[time.Time] // see HasJumpedSince
}

type machine struct {
	index  int
	config *copycat.Config
	offset atomic.Int64  // of the wall clock
	behind atomic.Uint32 // see SetLevel

	// Guarded by Cluster.mu.
	address  string // see Move
	hostname string // as of its latest start
	disk     *disk
	process  *Process // the latest
	starts   int
	busy     bool // an injected fault owns the machine
}

// Host returns a machine's first IP address. It is from the range for documentation, or beyond MaxNodes from that for
// benchmarks. No socket is opened on it.
func Host(i int) string {
	if i >= MaxNodes {
		return fmt.Sprintf("198.18.%d.%d", i/MaxNodes, 1+i%MaxNodes)
	}
	return fmt.Sprint("192.0.2.", i+1)
}

// found starts all nodes, and waits until they know one another.
func (c *Cluster) found(opt Options) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), startPatience)
	defer cancel()
	for range opt.Nodes {
		c.machine(c.Add(opt.Configure)).behind.Store(opt.LevelsBehind)
	}
	found := opt.Found
	if found == nil {
		found = startInOrder
	}
	if err := found(ctx, c); err != nil {
		c.t.Fatal(err)
	}
	for _, p := range c.Running() {
		if err := AwaitPeers(ctx, p.Node, opt.Nodes); err != nil {
			c.t.Fatalf("node %d: %v", p.Index, err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if opt.Found == nil {
		c.schedule = nil
	}
}

// startInOrder starts one machine after the other, or all at once under BootstrapExpect.
func startInOrder(ctx context.Context, c *Cluster) error {
	var starts errgroup.Group
	for i := range c.Len() {
		starts.Go(func() error { return c.StartContext(ctx, i) })
		if c.Config(i).BootstrapExpect == 0 && starts.Wait() != nil {
			break
		}
	}
	return starts.Wait()
}

// AwaitPeers waits until a node sees so many nodes, and is healthy.
func AwaitPeers(ctx context.Context, n copycat.CopyCat, nodes int) error {
	for {
		alive := 0
		for _, o := range n.Status().Nodes {
			if o.Alive {
				alive++
			}
		}
		if alive >= nodes {
			return n.WaitHealthy(ctx)
		}
		if !Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("a node sees %d nodes of %d: %w", alive, nodes, ctx.Err())
		}
	}
}

// Add adds a machine with an empty disk, and returns its index. It does not start it. configure may be nil.
func (c *Cluster) Add(configure func(i int, cfg *copycat.Config)) int {
	c.adding.Lock()
	defer c.adding.Unlock()
	i, cfg := c.Len(), copycat.DefaultConfig()
	cfg.Hostname, cfg.CopyCatDataDir, cfg.DataCenter = Host(i), "/copycat", fmt.Sprint("dc", i+1)
	m := &machine{index: i, address: Host(i), config: cfg, disk: c.newDisk()}
	cfg.Logger = slog.New(slog.NewTextHandler(nodeLog{c, m}, &slog.HandlerOptions{ReplaceAttr: shorten}))
	if configure != nil {
		configure(i, cfg)
	}
	for other := range i {
		c.Net.SetLatency(Host(i), c.address(other), defaultLatency)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.machines = append(c.machines, m)
	c.publishLocked(m)
	if len(c.cuts) > 0 {
		c.applyCutsLocked()
	}
	return i
}

// Began returns the time from which the schedule counts.
func (c *Cluster) Began() time.Time { return c.began }

// Len returns the number of machines.
func (c *Cluster) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.machines)
}

// Config returns a machine's configuration. Changes take effect at its next start.
func (c *Cluster) Config(i int) *copycat.Config { return c.machine(i).config }

// Reconfigure changes a machine's configuration for its next start, while other machines may be starting.
// change must not call the Cluster.
func (c *Cluster) Reconfigure(i int, change func(*copycat.Config)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(c.machines[i].config)
}

func (c *Cluster) machine(i int) *machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machines[i]
}

// Node returns a machine's latest process, which may have ended.
func (c *Cluster) Node(i int) copycat.CopyCat { return c.Process(i).Node }

// StepClock moves a machine's time of day. Its other clocks do not notice.
func (c *Cluster) StepClock(i int, by time.Duration) {
	c.Note("step the clock of node %d by %v", i, by)
	c.machine(i).offset.Add(int64(by))
}

// SetLevel makes a machine advertise an earlier release's feature level from its next start on. It still runs this build.
func (c *Cluster) SetLevel(i int, level uint32) {
	c.machine(i).behind.Store(raftgroup.FeatureLevel - min(level, raftgroup.FeatureLevel))
}

// Operator returns a context and a target with which the clients in package nodestatus reach a node, as the CLI does.
func (c *Cluster) Operator(ctx context.Context, i int) (_ context.Context, target string) {
	return nodestatus.WithRemote(ctx, func(ctx context.Context, address string) (net.Conn, error) {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		return c.Net.Host(host).Dial(ctx, address)
	}), net.JoinHostPort(c.address(i), controlPort)
}

// Sleep waits for d, and reports false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	// In virtual time, timers that are due at once can crash the race detector (https://go.dev/issue/78156).
	if d <= 0 {
		return ctx.Err() == nil
	}
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
