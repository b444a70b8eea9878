package copycattest

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/creds/userkey"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// startPatience is how long a cluster may take to start: it takes a second or two, but
// tests run on busy machines.
const startPatience = 2 * time.Minute

// Cluster is a cluster whose nodes run in this process.
type Cluster struct {
	// Nodes are those of StartCluster. A test may call anything of theirs, Shutdown as well.
	Nodes []copycat.CopyCat

	t        testing.TB
	configs  []*copycat.Config
	advanced time.Duration // by AdvanceTime

	mu      sync.Mutex // guards started, because a test may start several nodes at once
	started []copycat.CopyCat
}

// StartCluster starts a cluster of real nodes for a test. Each has a data center of its own
// ("dc1" and so on), a temporary directory, and free ports on 127.0.0.1; what it logs is shown with the
// test's output. Each change may alter a node's configuration before it starts.
//
// When it returns, all nodes know one another, so that a structure has three voters from the
// beginning, if there are as many nodes. They are shut down together when the test ends. A node that does not
// start ends the test. To test faults, or in virtual time, use [Simulate].
//
// It writes nothing to the user's home directory. Other nodes of this process can join without a setting. To let
// another process join, give all nodes a ClusterKey.
func StartCluster(t testing.TB, nodes int, change ...func(*copycat.Config)) *Cluster {
	t.Helper()
	if virtual.InBubble() {
		t.Fatal("copycattest: StartCluster uses real sockets and files, which block the virtual time of a testing/synctest bubble: use Simulate, outside the bubble")
	}
	c := &Cluster{t: t, Nodes: make([]copycat.CopyCat, nodes)}
	dir := t.TempDir()
	t.Cleanup(userkey.Hold())
	t.Cleanup(c.shutDown)
	for i := range nodes {
		name := fmt.Sprintf("dc%d", i+1)
		cfg := copycat.DefaultConfig()
		cfg.CopyCatPort, cfg.GossipPort, cfg.Profile = 0, 0, copycat.Local
		cfg.CopyCatDataDir, cfg.DataCenter = filepath.Join(dir, name), name
		cfg.Logger = nodeLogger(t, name)
		if i > 0 {
			cfg.PeersToContact = []string{c.Nodes[0].Status().GossipAddress}
		}
		for _, f := range change {
			f(cfg)
		}
		if len(cfg.PeersToContact) == 0 && cfg.BootstrapExpect == 0 && !cfg.NonVoting {
			cfg.Bootstrap = true // a change may have taken the node off loopback
		}
		c.configs = append(c.configs, cfg)
		c.Start(i)
	}
	ctx, cancel := context.WithTimeout(t.Context(), startPatience)
	defer cancel()
	for _, n := range c.Nodes {
		if err := virtual.AwaitPeers(ctx, n, nodes); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// Start starts a node from its directory, after its Shutdown, and puts it into Nodes. Its subscriptions have ended:
// subscribe again, as a program does that starts.
func (c *Cluster) Start(node int) copycat.CopyCat {
	c.t.Helper()
	n, err := copycat.NewCopyCat(c.configs[node])
	if err != nil {
		c.t.Fatalf("node %d: %v", node, err)
	}
	c.mu.Lock()
	c.started = append(c.started, n)
	c.mu.Unlock()
	c.Nodes[node] = n
	c.host(node).AdvanceLogTime(c.advanced)
	return n
}

// shutDown stops the nodes together. One by one, each would wait for its votes to move to the last ones.
func (c *Cluster) shutDown() {
	var stops sync.WaitGroup
	for _, n := range c.started {
		stops.Go(n.Shutdown)
	}
	stops.Wait()
}

// nodeLogger writes to the test's output. The key "node" names the node that logs, and "peer" another one.
func nodeLogger(t testing.TB, name string) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if a.Key == "node" && a.Value.String() == name {
			return a
		}
		return virtual.RenamePeer(groups, a)
	}})).With("node", name)
}
