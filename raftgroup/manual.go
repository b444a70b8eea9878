package raftgroup

import (
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// Manual is a subscription without goroutines: a simulation, which runs
// everything on one thread, offers it proposals and takes commits from it. It
// runs the same window, delivery and rendezvous as a Subscription.
type Manual struct{ *subscription.Manual }

// Subscription gives access to the methods for a state machine. Those that wait must be called from a task.
func (m *Manual) Subscription() *Subscription { return (*Subscription)(m.Manual.Subscription()) }

// Consume is Subscription.Consume; where that would wait for a snapshot to be
// fetched again, this returns the error, and the nil stays outstanding.
func (m *Manual) Consume() ([]byte, error) { return m.Manual.Subscription().Consume() }

// Session returns the ID of the subscription's session, or 0.
func (m *Manual) Session() uint64 { return m.Manual.Subscription().SessionID() }

// SubscribeManually adds a subscription that the caller drives.
func (h *Host) SubscribeManually(cfg api.SubscriptionConfig) (*Manual, error) {
	var m *subscription.Manual
	_, err := h.subscribers.subscribe(cfg, func(s *replica.Session) { m = subscription.NewManual(s.Subscription) })
	if err != nil {
		return nil, err
	}
	return &Manual{m}, nil
}

// HasJob reports whether a job waits; see RunJob.
func (h *Host) HasJob() bool { return h.env.Jobs.Waiting() }

// RunJob runs one of the jobs that wait for a disk or a peer, on the calling
// goroutine, and reports whether there was one. It is for a simulation.
func (h *Host) RunJob() bool {
	return h.env.Jobs.RunOne()
}

// Replicas returns the replicas on this node, in the order of Groups. One that has restarted after a
// repair is a new Group. It is for a simulation.
func (h *Host) Replicas() (all []*Group) {
	for _, g := range h.registry.replicas() {
		all = append(all, (*Group)(g))
	}
	return all
}

// Silent reports whether a tick would do nothing here but ping other nodes: all
// groups are quiet, and nobody waits to be woken. It is for a simulation, which
// lets such a host tick less often.
func (h *Host) Silent() bool {
	awake := h.rt.Active()
	h.mu.Lock()
	changed := len(h.registry.unpublished) > 0
	h.mu.Unlock()
	return awake == 0 && !changed && h.rt.Watch.AllWoken()
}

// WhyAwake says why the group of a structure does not rest here, for a simulation
// that has found something wrong. Nothing may step the group meanwhile.
func (h *Host) WhyAwake(s id.Structure) string {
	g, ok := h.registry.currentOf(s)
	if !ok {
		return "not here"
	}
	return g.WhyAwake()
}

// CheckRaft returns the result of the linked Raft's self-test, which the process's first host runs otherwise.
// The self-test draws election timeouts from crypto/rand, so a simulation calls CheckRaft before it seeds that.
func CheckRaft() error { return replica.CheckRaft() }
