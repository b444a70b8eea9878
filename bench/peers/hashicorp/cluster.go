package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/ports"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/bench/peers/hashicorp/counter"
)

const (
	startTimeout = 5 * time.Minute
	look         = 20 * time.Millisecond
	// starting bounds how many structures are started at the same time.
	starting    = 64
	connections = 3 // that the transport keeps to a node: the library's example
	rpcTimeout  = 10 * time.Second
	snapshots   = 2 // kept
	refused     = time.Millisecond
)

// cluster is a raft instance for each structure and node. What has an entry
// for each pair has it at structure*nodes + node.
type cluster struct {
	load      *load.Load
	nodes     int
	members   []*member        // nil: in another process
	receivers []*receiver      // take what others forward
	forwardTo []ports.Endpoint // by node: where its receiver is
	settling  sync.WaitGroup
	done      chan struct{}
}

// member is one node's instance of one structure.
type member struct {
	raft      *raft.Raft
	log       *wal.WAL
	meta      *metadb.BoltMetaDB // of the log, which does not close it
	transport *raft.NetworkTransport
	consumer  *load.Consumer
	db        *bolt.DB // nil without -bolt

	futures chan proposed // both made by the one lane that proposes here
	forward *forwarder

	forwarding sync.Once // creates forward for blocking calls
	callers    callers

	err error // of its end
}

type proposed struct {
	future  raft.ApplyFuture
	payload []byte
}

func (s *settings) open(ctx context.Context, dir string, l *load.Load) (load.System, error) {
	if s.counter {
		return nil, counter.ErrNoLoad
	}
	p := l.Plan()
	at, err := ports.Keep(dir, (1+p.Structures)*p.Nodes)
	if err != nil {
		return nil, err
	}
	return s.start(ctx, dir, l, at[p.Nodes:], at[:p.Nodes])
}

func (s *settings) join(ctx context.Context, place *remote.Place, l *load.Load) (load.System, error) {
	members, receivers := place.Endpoints()
	sys, err := s.start(ctx, place.Dir, l, append(members, place.MoreEndpoints()...), receivers)
	if err != nil || !s.counter {
		return sys, err
	}
	return counter.Program{System: sys, Lead: sys.member(place.Self, 0).lead}, nil
}

// start starts the members and the receivers that are here.
func (s *settings) start(ctx context.Context, dir string, l *load.Load, members, receivers []ports.Endpoint) (_ *cluster, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	p := l.Plan()
	c := &cluster{load: l, nodes: p.Nodes, forwardTo: receivers, members: make([]*member, p.Structures*p.Nodes), done: make(chan struct{})}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	for n, at := range receivers {
		if !at.IsHere() {
			continue
		}
		r, err := newReceiver(c, n, at.Listen)
		if err != nil {
			return nil, err
		}
		c.receivers = append(c.receivers, r)
	}
	l.NodesReady()
	return c, p.EachStructure(ctx, starting, func(st int) error {
		return s.startStructure(ctx, c, dir, st, members[st*p.Nodes:][:p.Nodes])
	})
}

// startStructure starts a structure's instances, and waits until all know the leader.
func (s *settings) startStructure(ctx context.Context, c *cluster, dir string, structure int, addresses []ports.Endpoint) error {
	var servers raft.Configuration
	for n, a := range addresses {
		servers.Servers = append(servers.Servers, raft.Server{ID: raft.ServerID(strconv.Itoa(n)), Address: raft.ServerAddress(a.Address)})
	}
	// Side by side: raft.NewRaft restores a snapshot before it returns.
	var starts sync.WaitGroup
	errs := make([]error, len(addresses))
	for n := range addresses {
		if !addresses[n].IsHere() {
			continue
		}
		starts.Go(func() {
			m, err := s.startMember(filepath.Join(dir, fmt.Sprintf("node%d", n), strconv.Itoa(structure)), n, addresses[n], servers, c.load.Consumer(n, structure), c.load.Plan())
			if m != nil {
				c.members[structure*c.nodes+n] = m
			}
			if err != nil {
				errs[n] = fmt.Errorf("node %d, structure %d: %w", n, structure, err)
			}
		})
	}
	starts.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	t := time.NewTicker(look)
	defer t.Stop()
	for n := range addresses {
		for addresses[n].IsHere() {
			if a, _ := c.member(n, structure).raft.LeaderWithID(); a != "" {
				break
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("structure %d has no leader: %w", structure, ctx.Err())
			case <-t.C:
			}
		}
	}
	return nil
}

func (s *settings) startMember(dir string, node int, at ports.Endpoint, servers raft.Configuration, consumer *load.Consumer, plan load.Plan) (*member, error) {
	quiet := hclog.NewNullLogger()
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(strconv.Itoa(node))
	config.Logger = quiet
	config.BatchApplyCh = true
	config.MaxAppendEntries = s.batch
	config.CommitTimeout = s.commitTimeout(plan)
	config.SnapshotThreshold = s.snapshot
	config.TrailingLogs = s.trailingLogs()
	config.SnapshotInterval = s.snapshotInterval()

	m := &member{consumer: consumer}
	logDir := filepath.Join(dir, "log")
	if err := os.MkdirAll(logDir, 0o755); err != nil {
		return nil, fmt.Errorf("raft-wal: %w", err)
	}
	var err error
	m.meta = &metadb.BoltMetaDB{}
	if m.log, err = wal.Open(logDir, wal.WithLogger(quiet), wal.WithMetaStore(m.meta), wal.WithSegmentSize(s.segment)); err != nil {
		return nil, fmt.Errorf("raft-wal: %w", err)
	}
	var logs raft.LogStore = m.log
	if s.cache > 0 {
		// What is outstanding must fit, or else followers are served from the disk.
		if logs, err = raft.NewLogCache(max(s.cache, 2*plan.Outstanding/plan.Structures), m.log); err != nil {
			return m, fmt.Errorf("LogCache: %w", err)
		}
	}
	kept, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshots, quiet)
	if err != nil {
		return m, fmt.Errorf("snapshots: %w", err)
	}
	advertised, err := net.ResolveTCPAddr("tcp", at.Address)
	if err != nil {
		return m, fmt.Errorf("transport: %w", err)
	}
	m.transport, err = raft.NewTCPTransportWithConfig(at.Listen, advertised, &raft.NetworkTransportConfig{
		Logger: quiet, MaxPool: connections, MaxRPCsInFlight: s.inFlight, Timeout: rpcTimeout,
	})
	if err != nil {
		return m, fmt.Errorf("transport: %w", err)
	}
	there, err := raft.HasExistingState(logs, m.log, kept)
	if err == nil && !there {
		err = raft.BootstrapCluster(config, logs, m.log, kept, m.transport, servers)
	}
	if err != nil {
		return m, fmt.Errorf("bootstrap: %w", err)
	}
	var fsm raft.FSM = &machine{consumer: consumer, callers: &m.callers}
	if s.counter {
		fsm = &counter.FSM{}
	}
	if s.bolt {
		if m.db, err = openBolt(filepath.Join(dir, "values.db")); err != nil {
			return m, fmt.Errorf("bbolt: %w", err)
		}
		fsm = &boltMachine{machine: machine{consumer: consumer, callers: &m.callers}, db: m.db, keys: &s.keys}
	}
	if m.raft, err = raft.NewRaft(config, fsm, logs, m.log, kept, m.transport); err != nil {
		return m, fmt.Errorf("raft: %w", err)
	}
	return m, nil
}

func (c *cluster) member(node, structure int) *member { return c.members[structure*c.nodes+node] }

// Leader asks each node.
func (c *cluster) Leader(structure int) (int, error) {
	for n := range c.nodes {
		if m := c.member(n, structure); m != nil && m.raft.State() == raft.Leader {
			return n, nil
		}
	}
	return 0, fmt.Errorf("structure %d: no node leads it", structure)
}

// NewestSnapshot implements remote.Snapshotter. Its index also counts the few entries that are no commands.
func (c *cluster) NewestSnapshot(structure int) (index uint64) {
	for n := range c.nodes {
		if m := c.member(n, structure); m != nil {
			index, _ = strconv.ParseUint(m.raft.Stats()["last_snapshot_index"], 10, 64) // always a number
		}
	}
	return index
}

// lead waits until this member leads. Raft applies a new leader's first command after all earlier ones, so the
// counter needs no Barrier.
func (m *member) lead(ctx context.Context) (counter.Leader, error) {
	for m.raft.State() != raft.Leader {
		select {
		case <-m.raft.LeaderCh():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return m.raft, nil
}

// Propose applies at the leader, and forwards elsewhere. Who has forwarded once goes on
// so, to itself when it leads: what waits to be forwarded is not to be overtaken.
func (c *cluster) Propose(node, structure int, payload []byte) error {
	m := c.member(node, structure)
	if m.forward != nil || m.raft.State() != raft.Leader {
		if m.forward == nil {
			m.forward = newForwarder(c, m, structure)
		}
		return m.forward.propose(payload)
	}
	if m.futures == nil {
		m.futures = make(chan proposed, c.load.Plan().Outstanding)
		c.settling.Go(func() { m.settle(c.done) })
	}
	select {
	case m.futures <- proposed{m.raft.Apply(payload, 0), payload}:
		return nil
	case <-c.done:
		return raft.ErrRaftShutdown
	}
}

// settle waits for the proposals in their order. That they were applied the
// state machine has said already.
func (m *member) settle(done <-chan struct{}) {
	for {
		select {
		case p := <-m.futures:
			if err := p.future.Error(); err != nil {
				time.Sleep(refused) // what is refused is refused at once, and followed by the next
				m.consumer.Failed(p.payload, err)
			}
		case <-done:
			return
		}
	}
}

// HandOver implements remote.Handover.
func (c *cluster) HandOver(_ context.Context, structure, to int) error {
	from, err := c.Leader(structure)
	if err != nil {
		return err
	}
	r := c.member(from, structure).raft
	next := r.GetConfiguration().Configuration().Servers[to]
	return r.LeadershipTransferToServer(next.ID, next.Address).Error()
}

func (m *member) end() {
	var errs []error
	if m.transport != nil { // first: what is under way breaks off
		errs = append(errs, m.transport.Close())
		m.transport.CloseStreams()
	}
	if m.raft != nil {
		errs = append(errs, m.raft.Shutdown().Error())
	}
	if m.log != nil {
		errs = append(errs, m.log.Close(), m.meta.Close())
	}
	if m.db != nil {
		errs = append(errs, m.db.Close())
	}
	m.err = errors.Join(errs...)
}

// unanswered is how long ends wait for futures: those of proposals that were
// under way in an instance that was shut down are never answered, and a
// goroutine that waits for one cannot be told to stop.
const unanswered = time.Second

func waitFor(these *sync.WaitGroup) {
	ended := make(chan struct{})
	go func() {
		these.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(unanswered):
	}
}

// Close ends all instances.
func (c *cluster) Close() error {
	close(c.done)
	var ends sync.WaitGroup
	for _, m := range c.members {
		if m != nil {
			ends.Go(m.end)
		}
	}
	ends.Wait()
	for _, r := range c.receivers {
		r.close()
	}
	var errs []error
	for _, m := range c.members {
		if m == nil {
			continue
		}
		errs = append(errs, m.err)
		if m.forward != nil {
			m.forward.close()
		}
	}
	waitFor(&c.settling)
	return errors.Join(errs...)
}
