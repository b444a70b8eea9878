package raftgroup

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
)

// Config wires a host to the world. See [hostenv.Config].
type Config = hostenv.Config

// Host is the multi-group engine of a node: all groups share its log store,
// its network and a pool of workers. A group with work queues up once
// and is stepped by one worker at a time.
type Host struct {
	env       *hostenv.Env
	rt        *replica.Runtime
	workers   sched.Pool
	ticker    sync.WaitGroup
	leftFiles []snapfiles.LeftFiles // of snapshots, when this host was made
	balancer  balancer
	stopped   stoppedReplicas
	spares    spares
	erasures  formerErasures
	exiting   atomic.Bool // see BeginExit

	mu          sync.Mutex // guards what follows
	closed      bool
	started     bool
	registry    registry
	offline     offlineReplicas
	parked      parkedReplicas
	subscribers subscribers
	joins       joins

	stoppingMachines []stoppingMachine
}

// NewHost opens the replicas that the log store holds. Nothing runs before
// Start, or before a simulation calls Tick and Step.
func NewHost(cfg Config) (*Host, error) {
	h := newHost(cfg)
	h.rt.Started = h.env.Wall()
	for _, st := range cfg.Log.Groups() {
		if err := h.rt.Open(st); err != nil {
			return nil, err
		}
	}
	var err error
	if h.leftFiles, err = snapfiles.FindFiles(cfg.Log, cfg.Snapshots); err != nil {
		h.env.Logger.Warn("snapshots without a replica are left", "error", err) // they only take room
	}
	return h, nil
}

// newHost returns a host without replicas.
func newHost(cfg Config) *Host {
	h := &Host{env: hostenv.New(cfg)}
	h.rt = replica.NewRuntime(h.env, replicaRegistry{h, &h.registry, &h.offline, &h.parked, &h.subscribers, &h.joins})
	h.registry, h.subscribers, h.joins, h.offline.host = newRegistry(h), newSubscribers(h), newJoins(h), h
	h.parked.host, h.balancer.host = h, h
	h.stopped = stoppedReplicas{env: h.env, rt: h.rt, registry: &h.registry, offline: &h.offline}
	return h
}

// Start runs the pool and the ticker until Close.
func (h *Host) Start() {
	h.mu.Lock()
	h.started = true
	h.mu.Unlock()
	h.workers.Start(h.env.Workers, h.rt.Work)
	h.ticker.Go(func() {
		t := time.NewTicker(h.env.TickInterval)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				if h.workers.Tick() {
					h.env.Network.Flush() // what the blocked workers' earlier steps have sent
				}
				h.Tick()
			case <-h.env.Ctx.Done():
				return
			}
		}
	})
	h.env.Jobs.Start()
	h.Resume()
}

// Resume goes on with what the end of the last process cut short. Start calls
// it; a simulation does.
func (h *Host) Resume() {
	h.rt.Files.Sweep(h.leftFiles)
	for _, g := range h.Groups() {
		if (g.Role != api.RolePrepared && !g.Voter && len(g.Voters) > 0) || g.Role == api.RoleAwaitingSnapshot {
			// Made, and perhaps not made a member before the process ended.
			if err := h.joins.beginJoin(g.Group.Structure, id.Node{}, joinState{}); err != nil {
				h.env.Logger.Warn("replica does not join its group", "group", g.Group.String(), "error", err)
			}
		}
	}
	h.replaceSetAside()
}

// Tick lets a tick pass for every group that is awake, looks after those that
// are quiet, and publishes what changed. One call at a time.
func (h *Host) Tick() {
	h.env.ForgetNodes()
	h.mu.Lock()
	h.registry.unpublishedTicks++
	var changed map[id.Group]bool
	if len(h.registry.unpublished) > 0 && h.registry.unpublishedTicks > int64(len(h.registry.listed)/publishShare) {
		changed, h.registry.unpublished, h.registry.unpublishedTicks = h.registry.unpublished, nil, 0
	}
	h.mu.Unlock()
	pinger{h}.tickSilence(pinger{h}.tickWatch())
	h.stopped.tickFailedLog()
	if h.stopped.tick() {
		h.subscribers.serveWaiting()
	}
	h.subscribers.expireWaiting()
	h.parked.tick()
	for _, node := range h.rt.Refusals.Next(h.env.Clock.Now()) {
		pinger{h}.probe(node)
	}
	h.rt.Tick()
	h.balancer.tick()
	h.spares.tick(h)
	if changed != nil {
		h.registry.publish(changed)
	}
}

// Step works off one group that has something to do, and reports whether there
// was one. It is for a simulation, which has no pool, and whose network holds
// nothing back.
func (h *Host) Step() bool { return h.rt.Step() }

// Close ends all subscriptions and goroutines, except for the calls that AwaitMachines waits for. Proposals that are not settled
// are reported on their error channels first, and sessions with a TTL expire. It does not close the log store,
// the snapshot store or the network, and must be called before those are closed.
func (h *Host) Close() error {
	h.mu.Lock()
	if h.closed {
		h.mu.Unlock()
		return nil
	}
	h.closed = true
	subs := h.subscribers.inOrderLocked()
	started := h.started
	h.mu.Unlock()

	h.env.Stop()
	h.shut(subs)
	if !started {
		close(h.env.WorkersDone)
	}
	for _, s := range subs {
		<-s.Ended()
	}
	if started {
		h.awaitClosedSessions(context.Background())
	}
	h.env.Wait()
	for _, g := range h.registry.replicas() {
		g.Close()
	}
	h.rt.StopWorkers()
	h.ticker.Wait()
	h.workers.Wait()
	if started {
		for _, g := range h.registry.replicas() {
			g.RecordCommit() // no step runs any more; closing the log store flushes it
		}
		close(h.env.WorkersDone)
	}
	return nil
}

// Group returns this node's started replica of a structure.
func (h *Host) Group(s id.Structure) (*Group, bool) {
	g, ok := h.registry.currentOf(s)
	return (*Group)(g), ok
}
