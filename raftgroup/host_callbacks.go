package raftgroup

import (
	"fmt"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// replicaRegistry implements replica.Registry with the host's lists, whose methods are not part of Host's API.
type replicaRegistry struct {
	host *Host
	*registry
	*offlineReplicas
	*parkedReplicas
	*subscribers
	*joins
}

func (r replicaRegistry) IdentityLock() sync.Locker { return &r.host.mu }

func (r replicaRegistry) Remove(g *replica.Replica) (bool, error) {
	return r.remove(g, replica.Retire{Ctx: r.host.env.Ctx})
}

func (r replicaRegistry) Join(s id.Structure, hint id.Node) error { return r.host.Join(s, hint) }

func (r replicaRegistry) ResumeJoin(s id.Structure, hint id.Node) error {
	return r.beginJoin(s, hint, joinState{})
}

// subscriptionOwner implements subscription.Owner.
type subscriptionOwner struct {
	host    *Host
	session *replica.Session
}

func (o *subscriptionOwner) Unqueue() { o.host.subscribers.unqueue(o.session) }

func (o *subscriptionOwner) Remove() { o.host.subscribers.removeSubscription(o.session) }

func (o *subscriptionOwner) NoteSlowConsumer() { o.host.subscribers.slowConsumers.Add(1) }

func (o *subscriptionOwner) NoteBroken(err error) {
	h := o.host
	h.env.Logger.Error("a state machine has failed, which ends its subscription", "structure", o.session.Config().Structure.String(), "error", err)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.subscribers.broken[o.session.Config().Structure] = err
}

func (o *subscriptionOwner) NoteDatabase(err error) {
	h, s := o.host, o.session.Config().Structure
	h.mu.Lock()
	defer h.mu.Unlock()
	if err == nil {
		delete(h.subscribers.databases, s)
	} else {
		lazymap.Put(&h.subscribers.databases, s, err)
	}
}

func (o *subscriptionOwner) ExplainConflict(err error) error {
	return o.host.explainConflict(o.session.Config().Structure, err)
}

func (o *subscriptionOwner) ExplainLeaderless(st *api.GroupStatus, err error) error {
	h := o.host
	if !isLeaderless(st) {
		return err
	}
	e := h.explainer()
	return fmt.Errorf("%w: %s", err, e.leaderless(st))
}
