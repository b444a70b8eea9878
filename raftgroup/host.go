package raftgroup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/snapshot"
)

// Host is the multi-group engine of a node: all groups share its log store,
// its network and a fixed pool of workers. A group with work queues up once
// and is stepped by one worker at a time.
type Host struct {
	cfg   Config
	log   LogStore
	snaps *snapshot.Store
	net   Network
	dir   Directory

	// Who is to be stepped, and by whom.
	ready       readyQueue
	pool        sync.WaitGroup // the workers, and the ticker
	workersDone chan struct{}  // closed: no worker runs any more

	// What must not run in a step.
	ctx         context.Context // of calls and fetches: ends when the host closes
	cancel      context.CancelFunc
	tasks       Tasks
	joins       sync.WaitGroup // of the tasks, if they are goroutines
	joinSlots   chan struct{}  // one for each attempt to get a replica
	repairSlots chan struct{}  // one for each replica that fetches entries
	jobs        jobs

	// What is known of other nodes.
	watch        nodeWatch              // of the nodes that quiet groups rely on
	refusals     refusals               // of nodes whose connections broke
	conflicts    conflictList           // with replicas on other nodes
	peerWarnings peerWarnings           // of nodes whose messages are refused
	nodes        atomic.Pointer[[]Node] // nil since a tick: see liveNodes
	stalled      sync.Map               // id.Node to time.Time: when a snapshot last did not come from there
	stalledCalls sync.Map               // the same, for the answer to a question that goes round

	// Limits.
	placements        *rate.Limiter // replicas that leaders here have others get
	inbound, outbound pacer         // of snapshots
	snapshotWrites    writePacer
	makes             makes
	unwritten         atomic.Int64 // bytes that wait for the log store or in mailboxes, of all groups

	logProbe atomic.Pointer[logProbe] // to which the log owes an answer; nil: it owes none

	leaving atomic.Bool   // this node must not hold replicas any more
	news    atomic.Uint64 // see News

	leftFiles []leftFiles // of snapshots, when this host was made

	randMu sync.Mutex // guards cfg.Random

	mu      sync.Mutex // guards what follows, up to the ticks
	closed  bool
	started bool

	// Which replicas there are: see host_registry.go.
	groups        map[id.Group]*Group       // started replicas
	current       map[id.Structure]*Group   // the newest started incarnation
	prepared      map[Token]PreparedReplica // replicas of births that are not decided
	creating      map[Token]id.Structure    // of replicas that are being made, by their births
	ordered       []*Group                  // all of the above, oldest first, and see dropped; what stands in it is never changed in place
	dropped       bool                      // some of ordered are not here any more: see replicasLocked
	members       id.MemberSets             // of all groups; has a lock of its own
	hasDuplicates bool                      // there were two started replicas of one group: see duplicateLocked
	byToken       map[Token]*Group          // the same by their births: of several, the newest
	superseded    []id.Group                // of replicas that were superseded: not used any more
	quarantined   []Quarantine              // replicas that contradict their groups: likewise
	offline       offlineReplicas

	// Who subscribes, and what is being got.
	subs     map[*Subscription]uint64         // how many came before it: a replay must not depend on map order
	subCount uint64                           // subscriptions so far
	waiting  map[id.Structure][]*Subscription // subscriptions without a replica
	joining  map[id.Structure]*joinState
	broken   map[id.Structure]error // a state machine here has failed, and nobody has subscribed since

	slowConsumers atomic.Uint64 // warnings so far

	publishDue       bool  // hosted replicas are to be published
	unpublishedTicks int64 // ticks since they were

	// Ticks.
	tickMu         sync.Mutex
	ticking        []*Group      // those that are awake, in no order
	tickingChanged bool          // since the last Tick
	ticked         []*Group      // Tick's: a copy of ticking
	tickingCount   atomic.Int32  // the number of ticking
	thaws          atomic.Uint32 // how often no tick came for frozenTime
	tickedAt       atomic.Pointer[time.Time]
	askedStopped   time.Time // Tick's: when it was last asked for replicas that have stopped
	logFailed      bool      // Tick's: the log's failure was told to all replicas
}

// NewHost opens the replicas that the log store holds. Nothing runs before
// Start, or before a simulation calls Tick and Step.
func NewHost(cfg Config) (*Host, error) {
	cfg = cfg.withDefaults()
	h := &Host{
		cfg: cfg, log: cfg.Log, snaps: cfg.Snapshots, net: cfg.Network, dir: cfg.Directory,
		workersDone: make(chan struct{}),
		groups:      make(map[id.Group]*Group),
		current:     make(map[id.Structure]*Group),
		prepared:    make(map[Token]PreparedReplica),
		creating:    make(map[Token]id.Structure),
		subs:        make(map[*Subscription]uint64),
		waiting:     make(map[id.Structure][]*Subscription),
		joining:     make(map[id.Structure]*joinState),
		broken:      make(map[id.Structure]error),
		byToken:     make(map[Token]*Group),
		offline:     make(offlineReplicas),

		joinSlots:   make(chan struct{}, maxJoins),
		repairSlots: make(chan struct{}, maxRepairs),
	}
	h.ready.wake = sync.NewCond(&h.ready.mu)
	h.watch = newNodeWatch()
	h.jobs = newJobs()
	h.placements = newPlacementLimiter()
	h.inbound, h.outbound = newPacer(cfg.SnapshotBandwidth), newPacer(cfg.SnapshotBandwidth)
	h.snapshotWrites.pacer = newPacer(cfg.SnapshotBandwidth)
	if h.tasks = cfg.Tasks; h.tasks == nil {
		h.tasks = GoTasks{&h.joins}
	}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	for _, st := range cfg.Log.Groups() {
		if err := h.open(st); err != nil {
			return nil, err
		}
	}
	var err error
	if h.leftFiles, err = findFiles(cfg.Log, cfg.Snapshots); err != nil {
		cfg.Logger.Warn("snapshots without a replica are left", "error", err) // they only take room
	}
	return h, nil
}

// Start runs the pool and the ticker until Close.
func (h *Host) Start() {
	h.mu.Lock()
	h.started = true
	h.mu.Unlock()
	for range h.cfg.Workers {
		h.pool.Go(h.work)
	}
	h.pool.Go(func() {
		t := time.NewTicker(h.cfg.TickInterval)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				h.Tick()
			case <-h.ctx.Done():
				return
			}
		}
	})
	h.jobs.start()
	h.Resume()
}

// stepsPerFlush is how many groups a worker steps before their messages go out:
// they share writes, each of which costs as much as a step, and the first of them waits half a
// millisecond. They go out sooner when no group is left to be stepped.
const stepsPerFlush = 64

// work steps groups until the host closes.
func (h *Host) work() {
	for g := h.ready.take(true); g != nil; g = h.ready.take(true) {
		g.run(h.cfg.Clock.Now())
		h.stepWaiting(stepsPerFlush - 1)
		h.net.Flush()
	}
}

// stepWaiting steps up to n groups that wait.
func (h *Host) stepWaiting(n int) {
	for range n {
		g := h.ready.take(false)
		if g == nil {
			return
		}
		g.run(h.cfg.Clock.Now())
	}
}

// Resume goes on with what the end of the last process cut short. Start calls
// it; a simulation does.
func (h *Host) Resume() {
	h.sweep()
	for _, g := range h.Groups() {
		if (g.Role != RolePrepared && !g.Voter && len(g.Voters) > 0) || g.Role == RoleAwaitingSnapshot {
			// Made, and perhaps not made a member before the process ended.
			if err := h.beginJoin(g.Group.Structure, id.Node{}, joinState{}); err != nil {
				h.cfg.Logger.Warn("replica does not join its group", "group", g.Group.String(), "error", err)
			}
		}
	}
	h.replaceSetAside()
}

// Tick lets a tick pass for every group that is awake, looks after those that
// are quiet, and publishes what changed. One call at a time.
func (h *Host) Tick() {
	h.nodes.Store(nil)
	h.mu.Lock()
	h.unpublishedTicks++
	publish := h.publishDue && h.unpublishedTicks > int64(len(h.replicasLocked())/publishShare)
	if publish {
		h.publishDue, h.unpublishedTicks = false, 0
	}
	h.mu.Unlock()
	h.tickWatch()
	h.tickFailedLog()
	h.tickStopped()
	h.expireWaiting()
	for _, node := range h.refusals.next(h.cfg.Clock.Now()) {
		h.probe(node)
	}
	h.tickMu.Lock()
	if h.tickingChanged { // while garbage is collected, to copy a pointer costs as much as its tick
		clear(h.ticked)
		h.ticked, h.tickingChanged = append(h.ticked[:0], h.ticking...), false
	}
	h.tickMu.Unlock()
	missed := h.missedTicks()
	for _, g := range h.ticked {
		g.tick(missed)
	}
	if publish {
		h.dir.Publish(h.hosted())
	}
}

// frozenTime is how long no tick must have come for the process to count as having stood still. What
// gossip knew before that is old, and nobody had a chance to be heard meanwhile.
const frozenTime = silenceTime

// isFrozen reports whether the process has stood still, and had no tick since.
func (h *Host) isFrozen(now time.Time) bool {
	last := h.tickedAt.Load()
	return last != nil && now.Sub(*last)-h.cfg.TickInterval >= frozenTime
}

// missedTicks is how many ticks were due since the last one and did not come, as on a node that is
// short of processors; as far as that matters to a pause.
func (h *Host) missedTicks() uint8 {
	now := h.cfg.Clock.Now()
	due := now.Sub(*cmp.Or(h.tickedAt.Load(), new(time.Time))) / h.cfg.TickInterval
	if h.isFrozen(now) {
		h.thaws.Add(1)
	}
	h.tickedAt.Store(&now) // behind that: see leaderDuties.tick
	return uint8(min(max(due-1, 0), maxPause))
}

// Step works off one group that has something to do, and reports whether there
// was one. It is for a simulation, which has no pool, and whose network holds
// nothing back.
func (h *Host) Step() bool {
	g := h.ready.take(false)
	if g == nil {
		return false
	}
	g.run(h.cfg.Clock.Now())
	return true
}

func (h *Host) enqueue(g *Group) { h.ready.put(g) }

// Close ends all subscriptions and goroutines. Proposals that are not settled
// are reported on their error channels first. It does not close the log store,
// the snapshot store or the network, and must be called before those are closed.
func (h *Host) Close() error {
	h.mu.Lock()
	if h.closed {
		h.mu.Unlock()
		return nil
	}
	h.closed = true
	subs := h.inOrderLocked()
	started := h.started
	h.mu.Unlock()

	h.cancel()
	for _, s := range subs {
		s.shut()
	}
	if !started {
		close(h.workersDone)
	}
	for _, s := range subs {
		<-s.ended
	}
	h.joins.Wait()
	h.jobs.stop()
	for _, g := range h.replicas() {
		g.mailbox.mu.Lock()
		g.mailbox.closed = true
		g.mailbox.mu.Unlock()
	}
	h.ready.close()
	h.pool.Wait()
	if started {
		for _, g := range h.replicas() {
			g.recordCommit() // no step runs any more; closing the log store flushes it
		}
		close(h.workersDone)
	}
	return nil
}

// Group returns this node's started replica of a structure.
func (h *Host) Group(s id.Structure) (*Group, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	g, ok := h.current[s]
	return g, ok
}

// groupOrWhy is Group for another node that asks: an error tells it whether the structure
// was deleted, or is just not here.
func (h *Host) groupOrWhy(s id.Structure) (*Group, error) {
	g, ok := h.Group(s)
	switch {
	case ok:
		return g, nil
	case h.hasEnded(s):
		return nil, fmt.Errorf("structure %s: %w: %w", s, errGone, ErrDeleted)
	}
	return nil, fmt.Errorf("structure %s: %w", s, ErrUnknownGroup)
}

// random fills b.
func (h *Host) random(b []byte) error {
	h.randMu.Lock()
	defer h.randMu.Unlock()
	_, err := io.ReadFull(h.cfg.Random, b)
	return err
}

// jitter is some part of a pause; all of it where there is no randomness.
func (h *Host) jitter(pause time.Duration) time.Duration {
	var b [1]byte
	if h.random(b[:]) != nil {
		return pause
	}
	return pause * time.Duration(1+int(b[0])) / 256
}
