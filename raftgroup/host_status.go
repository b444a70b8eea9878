package raftgroup

import (
	"iter"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Groups returns the status of every replica on this node. Where no leader says
// why one waits, because none is known, or a node that leaves has not heard, Waits
// says that.
func (h *Host) Groups() []api.GroupStatus {
	var out []api.GroupStatus
	e := h.explainer()
	for st := range h.Statuses() {
		one := *st
		one.Waits = e.waits(st)
		out = append(out, one)
	}
	return out
}

// GroupStatus is what Groups returns of the replica that serves a structure here.
func (h *Host) GroupStatus(s id.Structure) (api.GroupStatus, bool) {
	g, here := h.registry.currentOf(s)
	if !here {
		return api.GroupStatus{}, false
	}
	st := g.Status()
	e := h.explainer()
	st.Waits = e.waits(&st)
	return st, true
}

// News counts how often Statuses has begun to yield something else: while it stays
// what it was, nobody need look again. It is counted after the change.
func (h *Host) News() uint64 { return h.rt.News.Load() }

// Statuses yields the status of every replica on this node, oldest first, of
// those that are here when it begins. What it yields is shared by all callers:
// nobody may change it, and a replica with news has another one. So ten thousand
// replicas can be looked through every second.
func (h *Host) Statuses() iter.Seq[*api.GroupStatus] {
	return func(yield func(*api.GroupStatus) bool) {
		for _, g := range h.registry.replicas() {
			if !yield(g.SharedStatus()) {
				return
			}
		}
	}
}

// Troubles is what ails a host beside its replicas.
type Troubles struct {
	// LogWait is for how long the log has not answered, as far as it was asked: each call of Troubles asks.
	LogWait time.Duration
	// Waiting counts the structures whose subscriptions have no replica here.
	Waiting int
	// Broken counts those whose state machine has failed, and to which nobody has subscribed since.
	Broken int
	// SlowConsumers counts the warnings ErrSlowConsumer so far.
	SlowConsumers uint64
	// LeaderChanges counts each EventLeaderChanged so far, except for the first of each replica.
	LeaderChanges uint64
	// ClockStep is how far the time of day has stepped forward without log time following yet.
	ClockStep time.Duration
	// ClockJumpForward and ClockJumpBack are the sizes of the latest steps, within 15 minutes, that the cluster's
	// time has made. Log time follows a step forward, and stays ahead after a step back.
	ClockJumpForward, ClockJumpBack time.Duration
	// ReplacedChanges counts the changes that running subscribers have missed because they loaded a snapshot instead.
	ReplacedChanges uint64
}

// Troubles tells them. It does not wait for the disk.
func (h *Host) Troubles() Troubles {
	asked, step := h.env.ProbeLog().At, h.rt.Time.Held()
	jumps := h.rt.Time.Jumps()
	h.mu.Lock()
	defer h.mu.Unlock()
	return Troubles{
		LogWait: h.env.Clock.Now().Sub(asked), Waiting: len(h.subscribers.allAwaitedLocked()),
		Broken: len(h.subscribers.broken), SlowConsumers: h.subscribers.slowConsumers.Load(), ClockStep: step,
		ClockJumpForward: jumps.Forward, ClockJumpBack: jumps.Back, ReplacedChanges: h.env.ReplacedChanges.Load(),
		LeaderChanges: h.rt.LeaderChanges.Load(),
	}
}
