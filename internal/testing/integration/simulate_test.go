//go:build system

package integration

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/wal"
)

// simulatedLatency delays every message, also within a host, so that a loop of calls advances the clock.
const simulatedLatency = 500 * time.Microsecond

// simulation stands in for the operating system of a test in virtual time. Nodes run on it with the
// configuration that they would have in real time.
type simulation struct {
	cluster *virtual.Cluster

	mu          sync.Mutex
	hosts       map[string]*memnet.Host
	directories map[string]*simulatedDirectory
	controls    sync.Map // the address of each node's control socket
}

// simulatedDirectory is what a data directory has to itself.
type simulatedDirectory struct {
	disk *memfs.FS
	cold *wal.MemCold
	log  *slog.Logger // its lines are printed if the test fails
}

// simulations has the *simulation of each test that runs in virtual time.
var simulations sync.Map

// simulate runs a test in virtual time. The nodes that it gets from start, newNode and startIn have their network
// and disks in memory, so their data directories on the real disk stay empty.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	virtual.RunEmpty(t, func(t *testing.T, c *virtual.Cluster) {
		simulations.Store(t, &simulation{cluster: c, hosts: map[string]*memnet.Host{}, directories: map[string]*simulatedDirectory{}})
		t.Cleanup(func() { simulations.Delete(t) })
		test(t)
	})
}

// simulationOf returns nil for a test in real time.
func simulationOf(t testing.TB) *simulation {
	if s, ok := simulations.Load(t); ok {
		return s.(*simulation)
	}
	return nil
}

func (s *simulation) host(name string) *memnet.Host {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hosts[name] == nil {
		s.hosts[name] = s.cluster.Net.Host(name)
		for other := range s.hosts {
			s.cluster.Net.SetLatency(name, other, simulatedLatency)
		}
	}
	return s.hosts[name]
}

func (s *simulation) directory(name string) *simulatedDirectory {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.directories[name] == nil {
		machine := s.cluster.Add(nil)
		s.directories[name] = &simulatedDirectory{
			disk: s.cluster.Disk(machine), cold: wal.NewMemCold(), log: s.cluster.Config(machine).Logger,
		}
	}
	return s.directories[name]
}

// start completes env with simulated parts, and starts a node in it.
func (s *simulation) start(cfg *copycat.Config, env node.Environment) (copycat.CopyCat, error) {
	if env.FS == nil {
		dir := s.directory(cfg.CopyCatDataDir)
		env.FS = dir.disk
		env.Cold = dir.cold
		if cfg.Logger == nil {
			cfg = new(*cfg)
			cfg.Logger = dir.log
		}
	}
	host := s.host(cfg.Hostname)
	env.Network = host
	env.BootClock = node.SystemClock{}
	env.Lookup = lookUpLiteral
	control, err := host.Listen(":0")
	if err != nil {
		return nil, err
	}
	env.Control = control
	cc, err := copycat.NewCopyCatContext(node.WithEnvironment(context.Background(), env), cfg)
	if err == nil {
		s.controls.Store(cc, control.Addr().String())
	}
	return cc, err
}

// operator returns a context and a target with which the clients in package nodestatus reach a node.
func (s *simulation) operator(ctx context.Context, cc copycat.CopyCat) (_ context.Context, target string) {
	address, _ := s.controls.Load(cc)
	return nodestatus.WithRemote(ctx, s.host("127.0.0.1").Dial), address.(string)
}

// lookUpLiteral resolves only IP addresses, so that no name server is asked.
func lookUpLiteral(_ context.Context, host string) ([]string, error) {
	if net.ParseIP(host) == nil {
		return nil, &net.DNSError{Err: "a simulation has no names", Name: host, IsNotFound: true}
	}
	return []string{host}, nil
}

// newNode is copycat.NewCopyCat, in the test's simulation if it has one.
func newNode(t testing.TB, cfg *copycat.Config) (copycat.CopyCat, error) {
	if s := simulationOf(t); s != nil {
		return s.start(cfg, node.Environment{})
	}
	return copycat.NewCopyCat(cfg)
}

// startIn starts a node with another disk or resolver.
func startIn(t testing.TB, cfg *copycat.Config, env node.Environment) (copycat.CopyCat, error) {
	if s := simulationOf(t); s != nil {
		return s.start(cfg, env)
	}
	return copycat.NewCopyCatContext(node.WithEnvironment(context.Background(), env), cfg)
}

// diskOf returns the file system that holds a node's data directory.
func diskOf(t testing.TB, cfg *copycat.Config) vfs.FS {
	if s := simulationOf(t); s != nil {
		return s.directory(cfg.CopyCatDataDir).disk
	}
	return vfs.OS{}
}

// listen listens over TCP, in the test's simulation if it has one.
func listen(t testing.TB, address string) (net.Listener, error) {
	s := simulationOf(t)
	if s == nil {
		return net.Listen("tcp", address)
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return s.host(host).Listen(address)
}
