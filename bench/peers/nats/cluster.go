package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/copycat-replication/copycat/bench/internal/calls"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/ports"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

const (
	startTimeout = 5 * time.Minute
	askTimeout   = 30 * time.Second // for one answer of a server
	askAgain     = time.Second
	look         = 20 * time.Millisecond
	account      = "$G" // where clients without an account are
	// starting bounds how many streams are created at the same time.
	starting   = 8
	maxPayload = 32 << 20
	// routesToEach other server: the pool, and one for the system's account. JetStream is current
	// as soon as that one stands, while publications take another.
	routesToEach = server.DEFAULT_ROUTE_POOL_SIZE + 1
	maxStore     = 1 << 40 // the disk is the limit
	replicas     = 3
	// maxPending is how many publications may wait for their acknowledgement: no bound, since
	// the proposer has a window of its own, which also counts deliveries.
	maxPending = 1 << 30
	// publishTimeout is after when a publication counts as failed that was not
	// acknowledged: those that a leader takes with it are not answered.
	publishTimeout = 10 * time.Second
	refused        = time.Millisecond // pause after a publication that failed
	pullAtATime    = 4096             // messages
)

// cluster is a server for each node.
type cluster struct {
	load    *load.Load
	acks    bool
	most    int64 // bytes that a stream keeps
	restart bool  // the streams exist
	nodes   int
	servers map[int]*server.Server // of the nodes that are here
	conns   map[int]*nats.Conn
	streams map[int]jetstream.JetStream
	lanes   []*lane // structure*nodes + node
	mu      sync.Mutex
	consume []jetstream.ConsumeContext
	pulling sync.WaitGroup // see takers
	done    chan struct{}
}

// lane waits for a node's publications to a stream.
type lane struct {
	start    sync.Once
	acks     chan jetstream.PubAckFuture
	settling sync.WaitGroup
}

func serverName(node int) string { return "node" + strconv.Itoa(node) }

func nameOf(structure int) string { return "s" + strconv.Itoa(structure) }

func (s *settings) open(ctx context.Context, dir string, l *load.Load) (load.System, error) {
	at, err := ports.Keep(dir, l.Plan().Nodes)
	if err != nil {
		return nil, err
	}
	return s.start(ctx, dir, l, at)
}

func (s *settings) join(ctx context.Context, place *remote.Place, l *load.Load) (load.System, error) {
	if s.call != "" {
		return nil, calls.ErrOneProcess
	}
	l.Unordered() // the client repeats a publication that found no leader, and later ones overtake it
	at, _ := place.Endpoints()
	return s.start(ctx, place.Dir, l, at)
}

// start starts the nodes that are here.
func (s *settings) start(ctx context.Context, dir string, l *load.Load, at []ports.Endpoint) (_ load.System, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	c := &cluster{
		load: l, acks: s.settle == "ack", most: s.maxBytes, nodes: len(at), done: make(chan struct{}),
		servers: make(map[int]*server.Server), conns: make(map[int]*nats.Conn), streams: make(map[int]jetstream.JetStream),
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	_, err = os.Stat(filepath.Join(dir, serverName(0)))
	c.restart = err == nil
	if err := c.startServers(ctx, dir, at); err != nil {
		return nil, err
	}
	if err := c.connect(); err != nil {
		return nil, err
	}
	l.NodesReady()
	if s.call != "" {
		return c.startCalls(ctx, s.call)
	}
	return c, c.createStreams(ctx)
}

func (c *cluster) startServers(ctx context.Context, dir string, at []ports.Endpoint) error {
	p := c.load.Plan()
	var routes []*url.URL
	for _, a := range at {
		routes = append(routes, &url.URL{Scheme: "nats-route", Host: a.Address})
	}
	for n, a := range at {
		if !a.IsHere() {
			continue
		}
		host, port, err := net.SplitHostPort(a.Listen)
		if err != nil {
			return fmt.Errorf("node %d: %w", n, err)
		}
		number, err := strconv.Atoi(port)
		if err != nil {
			return fmt.Errorf("node %d: %w", n, err)
		}
		name := serverName(n)
		srv, err := server.NewServer(&server.Options{
			ServerName: name, NoLog: true, Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, MaxPayload: maxPayload,
			JetStream: true, StoreDir: filepath.Join(dir, name), SyncAlways: true, SyncInterval: time.Hour,
			JetStreamMaxStore: maxStore, JetStreamMaxMemory: maxPayload,
			Cluster: server.ClusterOpts{Name: "bench", Host: host, Port: number, Advertise: a.Address},
			Routes:  routes,
		})
		if err != nil {
			return fmt.Errorf("node %d: %w", n, err)
		}
		c.servers[n] = srv
		go srv.Start() // returns when the server has started; WaitForShutdown waits for the rest
	}
	return c.await(ctx, func() bool {
		leads := p.Nodes == 1 || c.isApart()
		for _, srv := range c.servers {
			if !srv.ReadyForConnections(look) || srv.NumRoutes() < routesToEach*(p.Nodes-1) || (p.Nodes > 1 && !srv.JetStreamIsCurrent()) {
				return false
			}
			leads = leads || (srv.JetStreamIsLeader() && len(srv.JetStreamClusterPeers()) == p.Nodes)
		}
		return leads
	})
}

func (c *cluster) await(ctx context.Context, cond func() bool) error {
	t := time.NewTicker(look)
	defer t.Stop()
	for !cond() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("the servers are not ready: %w", ctx.Err())
		case <-t.C:
		}
	}
	return nil
}

func (c *cluster) connect() error {
	for n, srv := range c.servers {
		conn, err := nats.Connect("", nats.InProcessServer(srv), nats.NoReconnect())
		if err != nil {
			return fmt.Errorf("client of node %d: %w", n, err)
		}
		c.conns[n] = conn
		js, err := jetstream.New(conn,
			jetstream.WithPublishAsyncMaxPending(maxPending),
			jetstream.WithDefaultTimeout(askTimeout),
			jetstream.WithPublishAsyncTimeout(publishTimeout),
			jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, msg *nats.Msg, err error) { c.refuse(n, msg, err) }))
		if err != nil {
			return fmt.Errorf("client of node %d: %w", n, err)
		}
		c.streams[n] = js
	}
	return nil
}

// refuse takes back what a node has published in vain.
func (c *cluster) refuse(node int, msg *nats.Msg, err error) {
	if c.closing() {
		return
	}
	structure, perr := strconv.Atoi(msg.Subject[1:])
	if perr != nil {
		c.load.Warn(fmt.Errorf("publication to %q: %w", msg.Subject, err))
		return
	}
	time.Sleep(refused) // without a leader all fail at once
	c.load.Consumer(node, structure).Failed(msg.Data, err)
}

func (c *cluster) createStreams(ctx context.Context) error {
	p := c.load.Plan()
	for st := range p.Structures {
		for n := range p.Nodes {
			c.lanes = append(c.lanes, &lane{})
			if c.acks && n < p.Subscribed() {
				c.load.Consumer(n, st).SettledElsewhere()
			}
		}
	}
	return p.EachStructure(ctx, starting, func(st int) error { return c.createStream(ctx, st) })
}

func (c *cluster) createStream(ctx context.Context, structure int) error {
	p := c.load.Plan()
	name := nameOf(structure)
	config := jetstream.StreamConfig{
		Name: name, Subjects: []string{name}, Storage: jetstream.FileStorage, Replicas: min(replicas, p.Nodes), MaxMsgSize: maxPayload, MaxBytes: c.most,
	}
	err := patiently(ctx, func(ctx context.Context) error {
		js, creates := c.streams[structure%p.Nodes]
		if !creates {
			return nil // its consumer waits for the stream
		}
		_, err := js.Stream(ctx, name)
		if errors.Is(err, jetstream.ErrStreamNotFound) && !c.restart {
			_, err = js.CreateStream(ctx, config)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("stream %s: %w", name, err)
	}
	for seat := range p.Seats() {
		if c.streams[seat%p.Nodes] == nil {
			continue
		}
		var consumer jetstream.Consumer
		err := patiently(ctx, func(ctx context.Context) (err error) {
			consumer, err = c.streams[seat%p.Nodes].OrderedConsumer(ctx, name, jetstream.OrderedConsumerConfig{DeliverPolicy: jetstream.DeliverAllPolicy})
			return err
		})
		if err != nil {
			return fmt.Errorf("consumer %d of stream %s: %w", seat, name, err)
		}
		to := c.load.Consumer(seat, structure)
		consuming, err := consumer.Consume(func(m jetstream.Msg) { to.Applied(m.Data()) }, jetstream.PullMaxMessages(pullAtATime),
			jetstream.ConsumeErrHandler(func(_ jetstream.ConsumeContext, err error) {
				// Without responders it has asked before its leader was there, and asks again.
				// A server in another process may stop before this one.
				if !c.closing() && !errors.Is(err, nats.ErrNoResponders) && !errors.Is(err, jetstream.ErrServerShutdown) {
					c.load.Warn(fmt.Errorf("consumer %d of stream %s: %w", seat, name, err))
				}
			}))
		if err != nil {
			return fmt.Errorf("consumer %d of stream %s: %w", seat, name, err)
		}
		c.mu.Lock()
		c.consume = append(c.consume, consuming)
		c.mu.Unlock()
	}
	return c.await(ctx, func() bool {
		for _, srv := range c.servers { // each must know where publications go
			if !srv.GlobalAccount().SubscriptionInterest(name) {
				return false
			}
		}
		_, err := c.Leader(structure)
		return err == nil || c.isApart()
	})
}

// patiently asks again until there is an answer: after a restart the servers
// leave questions unanswered that come before a stream has its leader.
func patiently(ctx context.Context, ask func(context.Context) error) error {
	for {
		once, cancel := context.WithTimeout(ctx, askAgain)
		err := ask(once)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(look):
		}
	}
}

func (c *cluster) closing() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// Leader asks the servers.
func (c *cluster) Leader(structure int) (int, error) {
	for n, srv := range c.servers {
		if srv.Running() && srv.JetStreamIsStreamLeader(account, nameOf(structure)) {
			return n, nil
		}
	}
	return 0, fmt.Errorf("structure %d: no server leads its stream", structure)
}

// isApart reports whether some servers are in other processes, where a leader may be.
func (c *cluster) isApart() bool { return len(c.servers) < c.nodes }

// HandOver implements remote.Handover.
func (c *cluster) HandOver(_ context.Context, structure, to int) error {
	request, err := json.Marshal(server.JSApiLeaderStepdownRequest{Placement: &server.Placement{Preferred: serverName(to)}})
	if err != nil {
		return err
	}
	for _, conn := range c.conns {
		msg, err := conn.Request(fmt.Sprintf(server.JSApiStreamLeaderStepDownT, nameOf(structure)), request, askAgain)
		if err != nil {
			return err
		}
		var answer server.JSApiStreamLeaderStepDownResponse
		if err := json.Unmarshal(msg.Data, &answer); err != nil {
			return err
		}
		if err := answer.ToError(); err != nil {
			return err
		}
	}
	return nil
}

// Propose publishes.
func (c *cluster) Propose(node, structure int, payload []byte) error {
	ln := c.lanes[structure*c.nodes+node]
	ack, err := c.streams[node].PublishAsync(nameOf(structure), payload)
	if err != nil {
		return err
	}
	if !c.acks {
		return nil
	}
	if c.load.Plan().Rate > 0 {
		// Each by itself, which would cost too much at full load: one that a leader took with it must not hold up the next.
		ln.settling.Go(func() { c.settleOne(ack, c.load.Consumer(node, structure)) })
		return nil
	}
	ln.start.Do(func() {
		ln.acks = make(chan jetstream.PubAckFuture, c.load.Plan().Outstanding)
		ln.settling.Go(func() { c.settle(ln, c.load.Consumer(node, structure)) })
	})
	select {
	case ln.acks <- ack:
		return nil
	case <-c.done:
		return server.ErrServerNotRunning
	}
}

// Call implements load.Blocker with Publish, which waits for the stream leader's acknowledgement.
func (c *cluster) Call(ctx context.Context, node, structure int, payload []byte) error {
	_, err := c.streams[node].Publish(ctx, nameOf(structure), payload)
	return err
}

// settle takes the acknowledgements in their order; refuse takes the others.
func (c *cluster) settle(ln *lane, consumer *load.Consumer) {
	for {
		select {
		case ack := <-ln.acks:
			c.settleOne(ack, consumer)
		case <-c.done:
			return
		}
	}
}

func (c *cluster) settleOne(ack jetstream.PubAckFuture, consumer *load.Consumer) {
	select {
	case <-ack.Ok():
		consumer.Settled(ack.Msg().Data)
	case <-ack.Err():
	case <-c.done:
	}
}

// Close ends clients and servers.
func (c *cluster) Close() error {
	close(c.done)
	for _, consuming := range c.consume {
		consuming.Stop()
		<-consuming.Closed()
	}
	for _, conn := range c.conns {
		conn.Close()
	}
	c.pulling.Wait()
	for _, ln := range c.lanes {
		ln.settling.Wait()
	}
	for _, srv := range c.servers {
		srv.Shutdown()
		srv.WaitForShutdown()
	}
	return nil
}
