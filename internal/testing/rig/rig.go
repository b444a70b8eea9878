// Package rig runs several hosts in one process for tests: the production
// host, log store and snapshot store, on an in-memory network, directory and
// file system. Inside a testing/synctest bubble their time is virtual.
package rig

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// Cluster is a set of nodes.
type Cluster struct {
	T     testing.TB
	Seed  uint64
	Net   *Network
	Nodes []*Node
	// Tune changes the host's configuration before a node starts.
	Tune func(*raftgroup.Config)
	// FirstSegmentSize and BallastBytes are those of the nodes' logs.
	FirstSegmentSize, BallastBytes int64
	// Wrap puts something in front of a host on the network, such as the catalog.
	Wrap func(*Node) Handler

	mu      sync.Mutex
	hosted  map[id.Node][]api.Hosted // has every node that was ever started
	live    map[id.Node]*Node
	leaving map[id.Node]bool
	side    map[id.Node]int // of a partition
}

// Node is one node: its disk survives Stop, Crash and Start.
type Node struct {
	Cluster     *Cluster
	ID          id.Node
	DataCenter  string
	NonVoting   bool // set it before the first start
	Incarnation uint64
	FS          *memfs.FS
	Cold        *wal.MemCold
	Log         *wal.Log
	Snapshots   *snapshot.Store
	Host        *raftgroup.Host
	Endpoint    api.Network
	up          bool
}

// bubbleYear is when the clock of a testing/synctest bubble starts.
const bubbleYear = 2000

// New makes n nodes, in as many data centers, and starts none. Those that run at the end of the
// test are stopped.
func New(t testing.TB, n int, seed uint64) *Cluster {
	c := &Cluster{T: t, Seed: seed, Net: newNetwork(seed), hosted: make(map[id.Node][]api.Hosted), live: make(map[id.Node]*Node), leaving: make(map[id.Node]bool)}
	for i := range n {
		c.Add(fmt.Sprintf("dc%d", i+1))
	}
	t.Cleanup(func() {
		c.StopAll()
		if inBubble := time.Now().Year() == bubbleYear; inBubble {
			time.Sleep(time.Minute) // until the error channels have closed, and their readers have ended
		}
	})
	return c
}

// Add makes another node.
func (c *Cluster) Add(dataCenter string) *Node {
	n := &Node{Cluster: c, DataCenter: dataCenter, FS: memfs.New(), Cold: wal.NewMemCold()}
	c.mu.Lock() // the directories of nodes that run read it; only the test's goroutine changes it
	defer c.mu.Unlock()
	binary.BigEndian.PutUint64(n.ID[8:], uint64(len(c.Nodes)+1))
	c.Nodes = append(c.Nodes, n)
	return n
}

// Logger writes to the test's log.
func (c *Cluster) Logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(testWriter{c.T}, &slog.HandlerOptions{Level: slog.LevelInfo}))
}

type testWriter struct{ t testing.TB }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Log(string(p[:len(p)-1]))
	return len(p), nil
}

type wallClock struct{}

func (wallClock) Now() time.Time { return time.Now() }

// Start starts a node on its disk.
func (n *Node) Start() {
	c := n.Cluster
	c.T.Helper()
	n.Incarnation++
	logger := c.Logger().With("node", n.DataCenter)
	var err error
	n.Log, err = wal.Open(wal.Options{FS: n.FS, Dir: "wal", SegmentSize: 4 << 20, FirstSegmentSize: c.FirstSegmentSize, BallastBytes: c.BallastBytes, Cold: n.Cold, Entropy: entropy(c.Seed, n.ID), Logger: logger, Outline: raftgroup.OutlineEntry})
	if err != nil {
		c.T.Fatalf("seed %d: open log: %v", c.Seed, err)
	}
	n.Log.Start()
	n.Snapshots, err = snapshot.OpenStore(snapshot.Options{FS: n.FS, Dir: "snapshots", Reserve: n.Log.Reserve(), Yield: n.Log.Yield, Logger: logger})
	if err != nil {
		c.T.Fatalf("seed %d: open snapshots: %v", c.Seed, err)
	}
	n.Endpoint = endpoint{c.Net, n.ID}
	cfg := raftgroup.Config{
		Node: n.ID, Incarnation: n.Incarnation, Log: n.Log, Snapshots: n.Snapshots,
		Network: n.Endpoint, Directory: directory{c, n}, Clock: wallClock{}, Random: entropy(c.Seed+n.Incarnation, n.ID), Logger: logger,
	}
	cfg.ReclaimBytes = -1 // snapshots come when a test's options say
	if c.Tune != nil {
		c.Tune(&cfg)
	}
	if n.Host, err = raftgroup.NewHost(cfg); err != nil {
		c.T.Fatalf("seed %d: new host: %v", c.Seed, err)
	}
	var h Handler = n.Host
	if c.Wrap != nil {
		h = c.Wrap(n)
	}
	c.Net.join(n.ID, h)
	c.mu.Lock()
	c.live[n.ID], c.hosted[n.ID] = n, nil
	c.mu.Unlock()
	n.up = true
	n.Host.Start()
	for _, o := range c.Nodes {
		if o != n && o.up {
			o.Host.PeerUp(n.ID, n.Incarnation)
		}
	}
}

// Stop ends a node in order. Its disk stays.
func (n *Node) Stop() {
	if !n.up {
		return
	}
	n.leave()
	n.close()
}

// Crash ends a node as a power failure does: what was not synced is lost, or
// not, as the seed has it.
func (n *Node) Crash(seed uint64) {
	if !n.up {
		return
	}
	n.leave()
	after := n.FS.Crash(seed)
	n.close()
	n.FS = after
}

func (n *Node) leave() {
	c := n.Cluster
	n.up = false
	c.Net.leave(n.ID)
	c.mu.Lock()
	delete(c.live, n.ID)
	c.mu.Unlock()
}

func (n *Node) close() {
	t := n.Cluster.T
	if err := n.Host.Close(); err != nil {
		t.Errorf("close host: %v", err)
	}
	if err := n.Log.Close(); err != nil {
		t.Logf("close log: %v", err)
	}
	if err := n.Snapshots.Close(); err != nil {
		t.Errorf("close snapshots: %v", err)
	}
}

// Up reports whether the node runs.
func (n *Node) Up() bool { return n.up }

// StartAll starts all nodes.
func (c *Cluster) StartAll() {
	for _, n := range c.Nodes {
		n.Start()
	}
}

// StopAll stops all nodes.
func (c *Cluster) StopAll() {
	for _, n := range c.Nodes {
		n.Stop()
	}
}

// Wait waits, in virtual time, until cond holds; it fails the test if that
// takes longer than limit.
func (c *Cluster) Wait(limit time.Duration, what string, cond func() bool) {
	c.T.Helper()
	deadline := time.Now().Add(limit)
	for !cond() {
		if time.Now().After(deadline) {
			for _, n := range c.Nodes {
				if n.up {
					for _, g := range n.Host.Groups() {
						c.T.Logf("node %s: %+v", n.DataCenter, g)
					}
				}
			}
			c.T.Fatalf("seed %d: not within %s: %s", c.Seed, limit, what)
		}
		time.Sleep(10 * time.Millisecond) // virtual time: lets the bubble run on
	}
}

// Genesis gives a new group the first n nodes as voters.
func (c *Cluster) Genesis(s id.Structure, n int, opt api.Options) api.Genesis {
	g := api.Genesis{Group: id.Group{Structure: s}, Members: make(map[id.Replica]id.Node), Options: opt}
	for i := range n {
		g.Members[id.Replica(i+1)] = c.Nodes[i].ID
	}
	copy(g.Token[:], s[:])
	return g
}

// Born makes a group on the first n nodes, without a catalog, and names its structure. If no
// node runs, all are started.
func (c *Cluster) Born(s id.Structure, n int, opt api.Options) id.Structure {
	c.T.Helper()
	if !slices.ContainsFunc(c.Nodes, (*Node).Up) {
		c.StartAll()
	}
	g := c.Genesis(s, n, opt)
	for i := range n {
		if err := c.Nodes[i].Host.Prepare(g); err != nil {
			c.T.Fatal(err)
		}
	}
	for i := range n {
		if err := c.Nodes[i].Host.StartPrepared(context.Background(), g.Token, id.Incarnation{Birth: 2}); err != nil {
			c.T.Fatal(err)
		}
	}
	return s
}

// Structure makes an ID out of a number.
func Structure(n uint64) (s id.Structure) {
	binary.BigEndian.PutUint64(s[8:], n)
	return s
}

func entropy(seed uint64, node id.Node) io.Reader {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	copy(key[8:], node[:])
	return rand.NewChaCha8(key)
}

// directory is the gossip of a rig: instant, and always right about who is up
// and on this side of a partition.
type directory struct {
	c *Cluster
	n *Node
}

func (d directory) Nodes() []api.Node {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	var out []api.Node
	for _, n := range d.c.Nodes {
		if d.c.live[n.ID] == n && d.c.side[n.ID] == d.c.side[d.n.ID] {
			out = append(out, api.Node{ID: n.ID, Incarnation: n.Incarnation, DataCenter: n.DataCenter, Capacity: 1, NonVoting: n.NonVoting, Leaving: d.c.leaving[n.ID]})
		}
	}
	return out
}

func (d directory) Holders(s id.Structure) []id.Node {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	var leaders, voters, learners []id.Node
	for _, n := range d.c.Nodes {
		hosted := d.c.hosted[n.ID]
		switch i := slices.IndexFunc(hosted, func(h api.Hosted) bool { return h.Group.Structure == s }); {
		case i < 0 || d.c.live[n.ID] != n || d.c.side[n.ID] != d.c.side[d.n.ID]:
		case hosted[i].Leader:
			leaders = append(leaders, n.ID)
		case hosted[i].Voter:
			voters = append(voters, n.ID)
		default:
			learners = append(learners, n.ID)
		}
	}
	return slices.Concat(leaders, voters, learners)
}

// Incarnations says which life of a structure each holder has.
func (d directory) Incarnations(s id.Structure) map[id.Node]id.Incarnation {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	out := make(map[id.Node]id.Incarnation)
	for _, n := range d.c.Nodes {
		for _, h := range d.c.hosted[n.ID] {
			if d.c.live[n.ID] == n && h.Group.Structure == s && out[n.ID].Less(h.Group.Incarnation) {
				out[n.ID] = h.Group.Incarnation
			}
		}
	}
	return out
}

// Rebuilt returns the structures that a holder has in a rebuilt life, each with its
// newest life.
func (d directory) Rebuilt() map[id.Structure]id.Incarnation {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	rebuilt, newest := make(map[id.Structure]bool), make(map[id.Structure]id.Incarnation)
	for _, n := range d.c.Nodes {
		for _, h := range d.c.hosted[n.ID] {
			s, life := h.Group.Structure, h.Group.Incarnation
			if d.c.live[n.ID] != n {
				continue
			}
			rebuilt[s] = rebuilt[s] || life.Recovery > 0
			if newest[s].Less(life) {
				newest[s] = life
			}
		}
	}
	maps.DeleteFunc(newest, func(s id.Structure, _ id.Incarnation) bool { return !rebuilt[s] })
	return newest
}

func (d directory) PublishChanges(hosted []api.Hosted, gone []id.Group) {
	stale := make(map[id.Group]bool)
	for _, g := range gone {
		stale[g] = true
	}
	for _, h := range hosted {
		stale[h.Group] = true
	}
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	unchanged := slices.DeleteFunc(d.c.hosted[d.n.ID], func(h api.Hosted) bool { return stale[h.Group] })
	d.c.hosted[d.n.ID] = append(unchanged, hosted...)
}

func (d directory) Silent(node id.Node) bool {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	return d.c.live[node] == nil || d.c.side[node] != d.c.side[d.n.ID]
}

func (d directory) Hears(node id.Node) bool { return !d.Silent(node) }

// Delays is false, and Degraded empty: the rig's loss and latency affect all links alike.
func (directory) Delays(id.Node) bool { return false }
func (directory) Degraded() []id.Node { return nil }

// voting returns the nodes that have run and have not left.
func (d directory) voting() []*Node {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(d.c.Nodes), func(n *Node) bool {
		_, ran := d.c.hosted[n.ID]
		return !ran || d.c.leaving[n.ID]
	})
}

// DownVoters expects a node back only while another one of its site runs, as a real node does.
func (d directory) DownVoters(in func(dataCenter string) bool) (down []id.Node) {
	live := d.Nodes()
	for _, n := range d.voting() {
		siteRuns := slices.ContainsFunc(live, func(o api.Node) bool { return o.DataCenter == n.DataCenter && !o.Leaving })
		if d.Silent(n.ID) && siteRuns && in(n.DataCenter) {
			down = append(down, n.ID)
		}
	}
	return down
}

func (d directory) VotingDataCenters() (names []string) {
	for _, n := range d.voting() {
		if !slices.Contains(names, n.DataCenter) {
			names = append(names, n.DataCenter)
		}
	}
	return names
}

// SkipsReplaceAfter is false: a node of the rig has no address that another could take.
func (directory) SkipsReplaceAfter(id.Node, []id.Node) bool { return false }

// Successor finds none, for the same reason.
func (directory) Successor(id.Node) (id.Node, bool) { return id.Node{}, false }

// Timeline is zero: the rig promotes no site.
func (directory) Timeline() (number uint32, settled bool) { return 0, true }
