package catalog

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Config wires a service to its node. Zero numbers mean the defaults.
type Config struct {
	Node      id.Node
	Engine    Engine
	Network   Network
	Directory Directory
	Clock     api.Clock
	Tasks     api.Tasks    // runs what waits; nil: goroutines
	Random    io.Reader    // default crypto/rand; only this service reads it
	Logger    *slog.Logger // nil: discard
	Deferral  Deferral     // nil: no voter is deferred, so with two nodes answering a structure starts with one
	Distances Distances    // nil: no node is across a WAN

	// CallTimeout bounds one attempt at one node: a call, and the commit that
	// it waits for. Then another holder is tried. Default 3 s: several round
	// trips of any WAN, and longer than an election.
	CallTimeout time.Duration
	// Patience is how long a prepared replica is left to its creator, counted
	// from when this process first saw it. Default 10 s.
	Patience time.Duration
	// MaxPrepared bounds the replicas that others may have prepared here and
	// whose births are not decided. Default 4,096.
	MaxPrepared int
}

func (c Config) withDefaults() Config {
	c.Random = cmp.Or(c.Random, rand.Reader)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.CallTimeout = cmp.Or(c.CallTimeout, 3*time.Second)
	c.Patience = cmp.Or(c.Patience, 10*time.Second)
	c.MaxPrepared = cmp.Or(c.MaxPrepared, 4096)
	return c
}

func (c Config) distance(node id.Node) time.Duration {
	if c.Distances == nil {
		return 0
	}
	return c.Distances.Distance(node)
}

func (c Config) check() error {
	switch {
	case c.Node.IsZero():
		return fmt.Errorf("%w: no node ID", ErrInvalid)
	case c.Engine == nil, c.Network == nil, c.Directory == nil, c.Clock == nil:
		return fmt.Errorf("%w: engine, network, directory and clock are needed", ErrInvalid)
	case c.CallTimeout < 0, c.Patience < 0, c.MaxPrepared < 0:
		return fmt.Errorf("%w: negative bound", ErrInvalid)
	}
	return nil
}

// Service is one node's part of the catalog: it follows the catalog's log if
// this node holds a replica of it, asks holders if it does not, carries out
// births, and settles what births of others have left behind. All methods are
// safe for concurrent use.
type Service struct {
	env

	// Each part uses only those above it.
	follower follower
	client   // its exported methods are the service's
	creator  creator
	deferred deferredVoters
	sweeper  sweeper

	served chan struct{} // one for each request of another node
}

// env is what all parts of a Service share: its configuration, its tasks and its lifetime.
type env struct {
	cfg   Config
	log   *slog.Logger
	tasks api.Tasks

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup

	randMu  sync.Mutex // guards cfg.Random
	closeMu sync.Mutex // guards closed
	closed  bool
}

// maxBirths bounds the births that a node carries out at the same time: each
// writes on several nodes.
const maxBirths = 256

// maxRequests bounds what this node asks at the same time.
const maxRequests = 1024

// New subscribes to the catalog and starts the service. The subscription
// attaches when this node gets a replica of the catalog, and waits until then.
func New(cfg Config) (*Service, error) {
	s, err := build(cfg)
	if err != nil {
		return nil, err
	}
	sub, err := s.follower.subscribe()
	if err != nil {
		s.cancel()
		return nil, err
	}
	s.wg.Go(func() { s.follower.run(sub) })
	s.tasks.Go(s.sweeper.sweepLoop)
	return s, nil
}

func build(cfg Config) (*Service, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	return assemble(cfg), nil
}

func assemble(cfg Config) *Service {
	cfg = cfg.withDefaults()
	s := &Service{env: env{cfg: cfg, log: cfg.Logger.With("service", "catalog"), tasks: cfg.Tasks}, served: make(chan struct{}, MaxServed)}
	s.follower = follower{env: &s.env, more: make(chan struct{}, 1), machine: NewMachine(), waiting: make(map[Nonce]*waiter)}
	s.client = client{env: &s.env, follower: &s.follower, slots: semaphore{free: maxRequests}}
	s.creator = creator{env: &s.env, client: &s.client, births: semaphore{free: maxBirths}}
	s.deferred = deferredVoters{env: &s.env, follower: &s.follower, client: &s.client, creator: &s.creator, queued: make(map[id.Group]*voterCheck)}
	s.sweeper = sweeper{env: &s.env, follower: &s.follower, client: &s.client, creator: &s.creator}
	if s.tasks == nil {
		s.tasks = api.GoTasks{WaitGroup: &s.wg}
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.sweeper.ctx = s.ctx
	return s
}

// Close ends the service and waits for its goroutines. Requests that wait end
// with ErrClosed; births under way are left to the sweepers of the nodes that
// take part. The propose channel is closed; what the subscription still has to
// do ends with the host, which is to be closed afterwards.
func (s *Service) Close() error {
	s.closeMu.Lock()
	s.closed = true
	s.closeMu.Unlock()
	s.cancel()
	s.wg.Wait()
	return nil
}

// FoundCatalog makes the first replica of the catalog of a new cluster, on
// this node. Doing it again on a node that holds a replica changes nothing.
// It is for the node that starts a cluster, and for no other: a second founding
// in a cluster would be a second catalog.
func (s *Service) FoundCatalog() error { return s.FoundCatalogWith([]id.Node{s.cfg.Node}) }

// FoundCatalogWith is FoundCatalog for a catalog that starts with several voters. Each of them calls it with the
// same list, and never again once its replica may have voted.
func (s *Service) FoundCatalogWith(voters []id.Node) error {
	if err := s.cfg.Engine.Found(foundingGenesis(voters...)); err != nil {
		return fmt.Errorf("found the catalog: %w", err)
	}
	return nil
}

func foundingGenesis(voters ...id.Node) api.Genesis {
	members := make(map[id.Replica]id.Node)
	for i, node := range voters {
		members[id.Replica(i+1)] = node
	}
	return api.Genesis{
		Group:   id.Group{Structure: ID, Incarnation: Incarnation},
		Members: members,
		// Births are few and small: a snapshot every few thousand keeps the log short.
		Options: api.Options{Voters: 5, SnapshotEntries: 4096, SnapshotBytes: 4 << 20},
	}
}

// spawn runs f as a task that Close waits for; not after Close.
func (e *env) spawn(f func()) bool {
	e.closeMu.Lock()
	defer e.closeMu.Unlock()
	if e.closed {
		return false
	}
	e.tasks.Go(f)
	return true
}

// within bounds a caller's context by the service's life.
func (e *env) within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(e.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}

// pause waits; false if ctx ended first.
func (e *env) pause(ctx context.Context, d time.Duration) bool {
	wait, cancel := e.tasks.Within(ctx, d)
	defer cancel()
	_ = e.tasks.Await(wait, nil) // ends with the time, or with ctx
	return ctx.Err() == nil
}

// backoff is pace.Backoff on the service's clock, with jitter.
func (e *env) backoff(ctx context.Context, first, longest time.Duration) iter.Seq[int] {
	sleep := func(ctx context.Context, d time.Duration) error {
		e.pause(ctx, e.jitter(d))
		return ctx.Err()
	}
	return pace.Clock(sleep).Backoff(ctx, first, longest)
}

// random fills b.
func (e *env) random(b []byte) error {
	e.randMu.Lock()
	defer e.randMu.Unlock()
	if _, err := io.ReadFull(e.cfg.Random, b); err != nil {
		return fmt.Errorf("randomness: %w", err)
	}
	return nil
}

// jitter returns a random part of d, at least half.
func (e *env) jitter(d time.Duration) time.Duration {
	var b [1]byte
	if e.random(b[:]) != nil {
		return d
	}
	return d/2 + d/2*time.Duration(b[0])/255
}
