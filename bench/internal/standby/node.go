package standby

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/structures/kv"
)

const (
	// parallel bounds the structures that are opened at once.
	parallel = 64
	// busy structures are being written when the site is lost, each with writePause between two puts.
	busy, writePause = 10, 5 * time.Millisecond
	// key holds the time of a structure's latest put, in Unix nanoseconds. All processes share one clock.
	key = "written"
)

// Node is the RPC service of one node's process.
type Node struct {
	ctx     context.Context
	cc      copycat.CopyCat
	writers sync.WaitGroup
}

// Place says where a node runs.
type Place struct {
	Dir, DataCenter, Address, Bind string
	Port, GossipPort               int
	Peers                          []string
}

// Layout is what a cluster is to have.
type Layout struct{ Nodes, Structures int }

// Takeover is what the standby site has measured.
type Takeover struct {
	Promoted, Writable time.Duration // since the command
	Oldest             time.Time     // the earliest of the busy structures' last surviving writes
}

// pipes joins the two directions of a connection to another process.
type pipes struct {
	io.Reader
	io.WriteCloser
}

// serve runs a node until its input ends.
func serve(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n, server := &Node{ctx: ctx}, rpc.NewServer()
	if err := server.Register(n); err != nil {
		return err
	}
	server.ServeCodec(jsonrpc.NewServerCodec(pipes{os.Stdin, os.Stdout}))
	cancel()
	n.writers.Wait()
	if n.cc != nil {
		n.cc.Shutdown()
	}
	return nil
}

// Start starts the node with the WAN profile and no key.
func (n *Node) Start(p Place, _ *struct{}) (err error) {
	cfg := copycat.DefaultConfig()
	cfg.CopyCatDataDir, cfg.DataCenter, cfg.Profile, cfg.PeersToContact = p.Dir, p.DataCenter, copycat.WAN, p.Peers
	cfg.Hostname, cfg.BindAddress, cfg.CopyCatPort, cfg.GossipPort = p.Address, p.Bind, p.Port, p.GossipPort
	cfg.Bootstrap = len(p.Peers) == 0
	cfg.Insecure = true // the emulated network has no way out
	n.cc, err = copycat.NewCopyCatContext(n.ctx, cfg)
	return err
}

// Prepare makes this node's site the primary one, creates the structures, and waits until the standby has them.
func (n *Node) Prepare(l Layout, _ *struct{}) error {
	for len(n.cc.Status().Nodes) < l.Nodes {
		if err := cli.Pause(n.ctx, 0.1); err != nil {
			return err
		}
	}
	if err := copycat.SetPrimaryDataCenter(n.ctx, n.cc, n.cc.Status().DataCenter); err != nil {
		return err
	}
	err := n.each(l.Structures, func(ctx context.Context, i int, m *kv.Map[int64]) error {
		if _, err := m.Put(ctx, key, time.Now().UnixNano()); err != nil || l.Nodes == perSite {
			return err
		}
		return copycat.AwaitStandby(ctx, n.cc, copycat.NamedID(name(i)))
	})
	if err != nil {
		return err
	}
	return n.cc.WaitHealthy(n.ctx)
}

func name(i int) string { return fmt.Sprint("map ", i) }

// each opens the first structures, calls f, and closes them. Closing does not hold up the others.
func (n *Node) each(structures int, f func(context.Context, int, *kv.Map[int64]) error) error {
	var closing errgroup.Group
	tasks, ctx := errgroup.WithContext(n.ctx)
	tasks.SetLimit(parallel)
	for i := range structures {
		tasks.Go(func() error {
			m, err := kv.Open[int64](ctx, n.cc, name(i))
			if err != nil {
				return err
			}
			defer closing.Go(func() error { return m.Close(n.ctx) })
			return f(ctx, i, m)
		})
	}
	return errors.Join(tasks.Wait(), closing.Wait())
}

// Put returns the median latency of so many puts, one at a time, over the busy structures.
func (n *Node) Put(puts int, median *time.Duration) error {
	var took []time.Duration
	for i := range busy {
		m, err := kv.Open[int64](n.ctx, n.cc, name(i))
		if err != nil {
			return err
		}
		for j := 0; j < max(puts/busy, 1) && err == nil; j++ {
			began := time.Now()
			_, err = m.Put(n.ctx, key, began.UnixNano())
			took = append(took, time.Since(began))
		}
		if err := errors.Join(err, m.Close(n.ctx)); err != nil {
			return err
		}
	}
	slices.Sort(took)
	*median = took[len(took)/2]
	return nil
}

// Write starts writing to the busy structures, until the process ends.
func (n *Node) Write(_ struct{}, _ *struct{}) error {
	for i := range busy {
		m, err := kv.Open[int64](n.ctx, n.cc, name(i))
		if err != nil {
			return err
		}
		n.writers.Go(func() {
			for cli.Pause(n.ctx, writePause.Seconds()) == nil {
				_, _ = m.Put(n.ctx, key, time.Now().UnixNano()) // a failure shows as lost time
			}
		})
	}
	return nil
}

// TakeOver promotes this node's site, and then reads and writes each structure.
func (n *Node) TakeOver(structures int, t *Takeover) error {
	began := time.Now()
	if _, err := copycat.Promote(n.ctx, n.cc, copycat.PromoteOptions{}); err != nil {
		return err
	}
	t.Promoted, t.Oldest = time.Since(began), began
	var mu sync.Mutex
	return n.each(structures, func(ctx context.Context, i int, m *kv.Map[int64]) error {
		survivor, err := m.Get(ctx, key)
		if err == nil {
			_, err = m.Put(ctx, key, time.Now().UnixNano())
		}
		mu.Lock()
		defer mu.Unlock()
		t.Writable = time.Since(began)
		if written := time.Unix(0, survivor.Value); i < busy && written.Before(t.Oldest) {
			t.Oldest = written
		}
		return err
	})
}
