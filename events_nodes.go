package copycat

import (
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup"
)

// Events about other nodes, for an EventSubscription that has asked with WithNodes. Event.Structure is zero.
// They are hints from gossip: nodes may disagree, and a quick restart may pass unnoticed.
const (
	// EventNodeJoined: Event.Node is new, or is back.
	EventNodeJoined = raftgroup.EventNodeJoined
	// EventNodeDown: Event.Node has stopped answering, or has left.
	EventNodeDown = raftgroup.EventNodeDown
)

// WithNodes adds EventNodeJoined and EventNodeDown to the subscription, and returns it. For the nodes that
// are already up, call Status afterwards.
func (s *EventSubscription) WithNodes() *EventSubscription {
	s.nodes.Store(true)
	return s
}

// nodeEventPause spaces the looks at gossip, which also signals each change of the replica directory.
const nodeEventPause = 100 * time.Millisecond

// watchNodes publishes each change to the live nodes, starting from known, until Shutdown.
func (n *node) watchNodes(known map[id.Node]string) {
	for n.ctx.Err() == nil {
		changed := n.gossip.Load().Changed()
		live := n.liveNames()
		n.events.tellNodes(EventNodeDown, known, live)
		n.events.tellNodes(EventNodeJoined, live, known)
		known = live
		select {
		case <-time.After(nodeEventPause):
		case <-n.ctx.Done():
		}
		select {
		case <-changed:
		case <-n.ctx.Done():
		}
	}
}

// liveNames maps each live node to its name.
func (n *node) liveNames() map[id.Node]string {
	names := make(map[id.Node]string)
	for _, o := range n.gossip.Load().Nodes() {
		if o.Alive {
			names[o.ID] = o.Name
		}
	}
	return names
}

// tellNodes publishes an event for each of the nodes that is not in except.
func (b *eventBus) tellNodes(kind EventKind, nodes, except map[id.Node]string) {
	for node, name := range nodes {
		if _, skip := except[node]; skip {
			continue
		}
		e := Event{Kind: kind, At: time.Now(), Node: node.String(), NodeName: name}
		b.remember(e)
		for _, s := range b.all() {
			if s.nodes.Load() {
				s.publish(e)
			}
		}
	}
}
