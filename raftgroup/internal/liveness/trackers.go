package liveness

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// Trackers combines the evidence that a node is down. Each source answers on its own time scale, so they stay apart,
// and each combination that a replica needs has a name here. It is safe for concurrent use.
type Trackers struct {
	Refusals       Refusals // of nodes whose connections broke
	Silence        *Silence // of nodes that lead groups of this one
	Disconnections Disconnections
	Exits          Exits

	env *hostenv.Env // has gossip's view
}

// NewTrackers returns trackers that suspect no node.
func NewTrackers(env *hostenv.Env) *Trackers {
	return &Trackers{Silence: NewSilence(&env.Config), env: env}
}

// IsUnresponsive reports whether a node refuses connections or is silent. Gossip learns that later.
func (t *Trackers) IsUnresponsive(node id.Node) bool {
	return t.Refusals.Refuses(node) || t.Silence.Suspects(node)
}

// AnyUnresponsive is false if no node is unresponsive. It takes no lock.
func (t *Trackers) AnyUnresponsive() bool { return t.Refusals.Any() || t.Silence.Any() }

// HasExited reports whether a node's process is ending or has ended, while its link works.
func (t *Trackers) HasExited(node id.Node, now time.Time) bool {
	return t.Exits.IsHandingOver(node, now) || t.Refusals.Refuses(node)
}

// IsLinkSuspected reports whether a distant node is silent although its process has not exited.
func (t *Trackers) IsLinkSuspected(node id.Node, now time.Time) bool {
	return t.Silence.Suspects(node) && t.Silence.IsDistant(node) && !t.HasExited(node, now)
}

// IsAway reports whether a node is stopping or unresponsive, so that it cannot take over a leadership.
func (t *Trackers) IsAway(node id.Node, now time.Time) bool {
	return t.Exits.IsHandingOver(node, now) || t.IsUnresponsive(node)
}

// IsDisconnected reports whether a node's connection has broken, or gossip does not list the node as alive.
func (t *Trackers) IsDisconnected(node id.Node) bool {
	_, live := t.env.LiveNode(node)
	return !live || t.Disconnections.Has(node)
}

// SeemsDown reports whether a node is disconnected or unresponsive. It may run after all.
func (t *Trackers) SeemsDown(node id.Node) bool {
	return t.IsDisconnected(node) || t.IsUnresponsive(node)
}

// IsConfirmedDown reports whether a node has refused a connection since a time, or has been silent while a quorum was
// heard. Silence alone proves nothing, because a node that is cut off suspects all others. isQuorum reports whether
// the nodes that were heard are a quorum.
func (t *Trackers) IsConfirmedDown(node id.Node, since time.Time, isQuorum func(wasHeard func(id.Node) bool) bool) bool {
	wasHeard := func(witness id.Node) bool { return t.Silence.Witnesses(witness, node) }
	return t.Refusals.RefusedSince(node, since) || t.Silence.Suspects(node) && isQuorum(wasHeard)
}
