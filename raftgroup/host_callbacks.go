package raftgroup

import (
	"fmt"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// replicaRegistry implements replica.Registry. It is a type of its own so that its methods are not part of Host's API.
type replicaRegistry struct{ host *Host }

func (r replicaRegistry) IdentityLock() sync.Locker { return &r.host.mu }

func (r replicaRegistry) Register(g *replica.Replica) { r.host.registry.register(g) }

func (r replicaRegistry) Has(g *replica.Replica) bool { return r.host.registry.hasReplica(g) }

func (r replicaRegistry) NotCurrent(g *replica.Replica) { r.host.registry.notCurrent(g) }

func (r replicaRegistry) HostedChanged() { r.host.registry.hostedChanged() }

func (r replicaRegistry) MarkOffline(g *replica.Replica, restart bool) {
	r.host.offline.markOffline(g, restart)
}

func (r replicaRegistry) Drop(g *replica.Replica) { r.host.registry.drop(g) }

func (r replicaRegistry) Remove(g *replica.Replica) (bool, error) {
	return r.host.offline.remove(g, replica.Retire{Ctx: r.host.env.Ctx})
}

func (r replicaRegistry) Restart(g *replica.Replica, behind wire.ToldSnapshot) error {
	return r.host.offline.restartReplica(g, behind)
}

func (r replicaRegistry) KeepSuperseded(key id.Group) { r.host.registry.keepSuperseded(key) }

func (r replicaRegistry) KeepQuarantined(q Quarantine) { r.host.registry.keepQuarantined(q) }

func (r replicaRegistry) Join(s id.Structure, hint id.Node) error { return r.host.Join(s, hint) }

func (r replicaRegistry) JoinIfAwaited(s id.Structure, hint id.Node) {
	r.host.joins.joinIfAwaited(s, hint)
}

func (r replicaRegistry) ResumeJoin(s id.Structure, hint id.Node) error {
	return r.host.joins.beginJoin(s, hint, joinState{})
}

func (r replicaRegistry) IsJoining(s id.Structure) bool { return r.host.joins.isJoining(s) }

func (r replicaRegistry) Requeue(s *replica.Session) { r.host.subscribers.requeue(s) }

func (r replicaRegistry) HasSession(s id.Structure, session uint64) bool {
	return r.host.subscribers.hasSession(s, session)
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
	h.mu.Lock()
	defer h.mu.Unlock()
	h.subscribers.broken[o.session.Config().Structure] = err
}

func (o *subscriptionOwner) ExplainConflict(err error) error {
	return o.host.explainConflict(o.session.Config().Structure, err)
}

func (o *subscriptionOwner) ExplainLeaderless(st *GroupStatus, err error) error {
	h := o.host
	if !isLeaderless(st) {
		return err
	}
	e := h.explainer()
	return fmt.Errorf("%w: %s", err, e.leaderless(st))
}
