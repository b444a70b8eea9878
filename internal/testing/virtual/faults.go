package virtual

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

// Rand returns the random numbers of one named choice. They depend on no other choice, so adding one changes
// nothing else about a seed.
func Rand(seed uint64, name string) *rand.Rand {
	h := fnv.New64a()
	_, _ = fmt.Fprint(h, seed, " ", name) // never fails
	return rand.New(rand.NewPCG(h.Sum64(), seed))
}

// Between returns a duration in [lo, hi).
func Between(r *rand.Rand, lo, hi time.Duration) time.Duration {
	return lo + time.Duration(r.Int64N(int64(hi-lo)))
}

// Pick returns one of the choices.
func Pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// Fault is a kind of fault. Inject causes it, waits for ctx, and undoes it.
type Fault struct {
	Name   string
	Inject func(ctx context.Context, c *Cluster, s Strike)
}

// Strike is one occurrence of a fault. It owns its node: no other fault is injected there meanwhile.
type Strike struct {
	Node, Other int // they differ unless there is only one node
	Rand        *rand.Rand
}

// Faults are those that a cluster survives without losing data, in any combination.
var Faults = []Fault{
	{"isolate", func(ctx context.Context, c *Cluster, s Strike) { until(ctx, c.Isolate(s.Node)) }},
	{"link", func(ctx context.Context, c *Cluster, s Strike) { until(ctx, c.Cut(s.Node, s.Other)) }},
	{"split", split},
	{"one-way", oneWay},
	{"reset", reset},
	{"lag", lag},
	{"restart", outage((*Cluster).Stop)},
	{"shutdown", outage((*Cluster).Shutdown)},
	{"kill", outage((*Cluster).Kill)},
	{"crash", outage((*Cluster).Crash)},
	{"crash-in-write", crashInWrite},
	{"blackout", blackout},
	{"full-disk", func(ctx context.Context, c *Cluster, s Strike) {
		c.FillDisk(s.Node, Pick[int64](s.Rand, 0, 64<<10, 8<<20))
		until(ctx, func() { c.FreeDisk(s.Node) })
	}},
	{"slow-disk", func(ctx context.Context, c *Cluster, s Strike) {
		c.SlowDisk(s.Node, Pick(s.Rand, 100*time.Millisecond, time.Second, 5*time.Second))
		until(ctx, func() { c.SlowDisk(s.Node, 0) })
	}},
	{"failing-disk", failingDisk},
}

// Storm is a seeded schedule of faults.
type Storm struct {
	Seed   uint64
	Length time.Duration
	Gap    time.Duration // the mean time between two faults of one kind
	Faults []Fault
	Gaps   map[string]time.Duration // replaces Gap for the kinds that it names
	// Serial lets each fault wait for the previous one. Otherwise they overlap, and one whose node is taken is skipped.
	Serial bool
}

// Inject runs a storm, and returns when all its faults are undone. The same storm plans the same faults, but the
// order of goroutines differs from run to run.
func (c *Cluster) Inject(storm Storm) {
	c.Note("inject the faults of seed %d for %v", storm.Seed, storm.Length)
	ctx, cancel := context.WithTimeout(c.t.Context(), storm.Length)
	defer cancel()
	nodes, turn := c.Len(), make(chan struct{}, 1)
	var strikes sync.WaitGroup
	for _, f := range storm.Faults {
		plan := Rand(storm.Seed, "fault "+f.Name)
		gap := cmp.Or(storm.Gaps[f.Name], storm.Gap)
		for at := Between(plan, 0, 2*gap); at < storm.Length; at += Between(plan, 0, 2*gap) {
			s := Strike{Node: plan.IntN(nodes), Rand: Rand(plan.Uint64(), f.Name)}
			s.Other = (s.Node + 1 + plan.IntN(max(1, nodes-1))) % nodes
			lasts := Between(plan, 100*time.Millisecond, Pick(plan, 2*time.Second, 15*time.Second, 15*time.Second, 45*time.Second))
			delay := at
			strikes.Go(func() {
				if Sleep(ctx, delay); storm.Serial {
					turn <- struct{}{}
					defer func() { <-turn }()
				}
				if ctx.Err() == nil && c.take(s.Node) {
					defer c.release(s.Node)
					lasting, cancel := context.WithTimeout(ctx, lasts)
					defer cancel()
					f.Inject(lasting, c, s)
				}
			})
		}
	}
	<-ctx.Done()
	strikes.Wait()
	c.Note("the faults of seed %d have ended", storm.Seed)
}

// take reserves a running machine for one fault.
func (c *Cluster) take(i int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.machines[i]
	if m.busy || !m.process.Up() {
		return false
	}
	m.busy = true
	return true
}

// Reserve keeps the injected faults away from a machine that has not started yet.
func (c *Cluster) Reserve(i int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.machines[i].busy = true
}

func (c *Cluster) release(i int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.machines[i].busy = false
}

func until(ctx context.Context, undo func()) {
	<-ctx.Done()
	undo()
}

// Restart is Start for goroutines other than the test's own: it fails the test, and returns.
func (c *Cluster) Restart(i int) {
	if err := c.Start(i); err != nil {
		c.t.Errorf("a node does not start again: %v", err)
	}
}

func outage(end func(*Cluster, int)) func(context.Context, *Cluster, Strike) {
	return func(ctx context.Context, c *Cluster, s Strike) {
		end(c, s.Node)
		until(ctx, func() { c.Restart(s.Node) })
	}
}

func split(ctx context.Context, c *Cluster, s Strike) {
	side := slices.Sorted(slices.Values(s.Rand.Perm(c.Len())[:c.Len()/2]))
	var named []string
	for _, i := range side {
		named = append(named, DefaultName(i))
	}
	until(ctx, c.CutWhere("the links between "+strings.Join(named, ", ")+" and the others", func(from, to int) bool {
		return slices.Contains(side, from) != slices.Contains(side, to)
	}))
}

func oneWay(ctx context.Context, c *Cluster, s Strike) {
	if s.Rand.IntN(2) == 0 {
		until(ctx, c.CutWhere(fmt.Sprint("the traffic to node ", s.Node), func(_, to int) bool { return to == s.Node }))
	} else {
		until(ctx, c.CutWhere(fmt.Sprint("the traffic from node ", s.Node), func(from, _ int) bool { return from == s.Node }))
	}
}

func reset(ctx context.Context, c *Cluster, s Strike) {
	for n := 0; n < 5 && ctx.Err() == nil; n++ {
		c.Note("reset the connections on %s", link(s.Node, s.Other))
		c.Net.Reset(c.address(s.Node), c.address(s.Other))
		Sleep(ctx, Between(s.Rand, time.Millisecond, time.Second))
	}
}

// lag slows one link down, so that later messages overtake its own by way of other nodes.
func lag(ctx context.Context, c *Cluster, s Strike) {
	d := Between(s.Rand, 100*time.Millisecond, time.Second).Round(time.Millisecond)
	c.Note("add %v to %s", d, link(s.Node, s.Other))
	c.Net.AddLatency(c.address(s.Node), c.address(s.Other), d)
	<-ctx.Done()
	c.Note("take %v off %s", d, link(s.Node, s.Other))
	c.Net.AddLatency(c.address(s.Node), c.address(s.Other), -d)
}

// crashTorn is Crash, except that any part of the unsynced data may have reached the disk.
func (c *Cluster) crashTorn(i int, seed uint64) {
	c.crash(i, "crash node %d, keeping some unsynced writes", true, func(fs *memfs.FS) *memfs.FS { return fs.Crash(seed) })
}

// crashInWrite cuts the power between two operations that change the disk. The log's appends are the most frequent
// by far, so half of the strikes ignore them.
func crashInWrite(ctx context.Context, c *Cluster, s Strike) {
	var left atomic.Int64
	left.Store(1 + s.Rand.Int64N(12))
	seed, appends, crashed := s.Rand.Uint64(), s.Rand.IntN(2) == 0, make(chan struct{})
	c.SetDiskFault(s.Node, func(op memfs.Op, name string, _, _ int64) error {
		reads := op == memfs.OpRead || op == memfs.OpOpen || op == memfs.OpList || op == memfs.OpFree
		if !reads && (appends || !strings.HasSuffix(name, ".seg")) && left.Add(-1) == 0 {
			c.Note("node %d is about to %v %s", s.Node, op, name)
			c.Disk(s.Node).Halt()
			close(crashed)
			return syscall.EIO
		}
		return nil
	})
	select {
	case <-crashed:
	case <-ctx.Done():
		if left.Swap(-1) > 0 {
			c.SetDiskFault(s.Node, nil)
			return
		}
	}
	c.crashTorn(s.Node, seed)
	until(ctx, func() { c.Restart(s.Node) })
}

// blackout crashes all machines that no other fault owns, and starts them at different times.
func blackout(ctx context.Context, c *Cluster, s Strike) {
	var back sync.WaitGroup
	for i := range c.Len() {
		seed, down := s.Rand.Uint64(), Between(s.Rand, time.Second, 8*time.Second)
		if i != s.Node {
			if !c.take(i) {
				continue
			}
			defer c.release(i)
		}
		back.Go(func() {
			c.crashTorn(i, seed)
			Sleep(ctx, down)
			c.Restart(i)
		})
	}
	back.Wait()
}

// failingDisk fails all syncs, until the machine is rebooted.
func failingDisk(ctx context.Context, c *Cluster, s Strike) {
	c.Note("syncs of node %d fail", s.Node)
	c.SetDiskFault(s.Node, func(op memfs.Op, _ string, _, _ int64) error {
		if op == memfs.OpSync {
			return syscall.EIO
		}
		return nil
	})
	<-ctx.Done()
	c.crashTorn(s.Node, s.Rand.Uint64())
	c.Restart(s.Node)
}
