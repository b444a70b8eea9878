package copycat

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// EventKind says what an Event is about.
// It is an alias of [github.com/copycat-replication/copycat/raftgroup/api.EventKind], with the method
// [github.com/copycat-replication/copycat/raftgroup/api.EventKind.String].
type EventKind = engine.EventKind

// The kinds of events.
const (
	// EventLeaderChanged: a structure has another leader (Event.Node), or, after a
	// time in which this node knew none, the same one again. A new replica here also reports its first leader.
	// A node that restarts does not report the leader that it finds.
	EventLeaderChanged = engine.EventLeaderChanged
	// EventReplicaLost: the leader, which is on this node, gives up the replica
	// on Event.Node, which is gone; it is to be replaced.
	EventReplicaLost = engine.EventReplicaLost
	// EventReplicaReplaced: a replica on Event.ByNode has taken the place of the
	// one on Event.Node. Told on the leader's node.
	EventReplicaReplaced = engine.EventReplicaReplaced
	// EventQuorumLost: the replica here has known no leader for several election
	// time-outs. As far as it can see, nothing is committed.
	EventQuorumLost = engine.EventQuorumLost
	// EventQuorumRegained: there is a leader again (Event.Node). A replica that has taken the place of the
	// one that lost it tells of EventLeaderChanged alone: so either one ends an alarm. Neither comes if the replica here
	// stops or is removed meanwhile: look at DataStructureStatus before an alarm is raised again.
	EventQuorumRegained = engine.EventQuorumRegained
)

// Events about other nodes, for an EventSubscription that has asked with WithNodes. Event.Structure is zero.
// They are hints from gossip: nodes may disagree, and a quick restart may pass unnoticed.
const (
	// EventNodeJoined: Event.Node is new, or is back.
	EventNodeJoined = engine.EventNodeJoined
	// EventNodeDown: Event.Node has stopped answering, or has left.
	EventNodeDown = engine.EventNodeDown
)

// Event is something that happened to a data structure, as this node's replica
// of it saw it. Each node that holds a replica tells of it.
type Event struct {
	Kind        EventKind
	Structure   ID
	Incarnation id.Incarnation
	Catalog     bool // it is CopyCat's own catalog
	At          time.Time
	Node        string // NodeID: the leader's, or that of the replica lost or replaced; empty if not known here
	ByNode      string // NodeID of the replacement
	NodeName    string // Config.NodeName of Node, in events about nodes
}

// EventSubscription hands out events. It never slows anything: when nobody
// reads, the oldest events are dropped, and counted. Its methods are safe for
// concurrent use.
type EventSubscription struct {
	// C hands out the events, oldest first. It is closed by Close and by the end
	// of the node.
	C <-chan Event

	bus     *eventBus
	ch      chan Event  // open exactly while the bus lists the subscription
	nodes   atomic.Bool // WithNodes was called
	dropped atomic.Uint64
}

// WithNodes adds EventNodeJoined and EventNodeDown to the subscription, and returns it. For the nodes that
// are already up, call Status afterwards.
func (s *EventSubscription) WithNodes() *EventSubscription {
	s.nodes.Store(true)
	return s
}

// Dropped is the number of events that were dropped because nobody read.
func (s *EventSubscription) Dropped() uint64 { return s.dropped.Load() }

// Close ends the subscription and closes C; what waits there can still be
// received. Closing it again does nothing.
func (s *EventSubscription) Close() {
	s.bus.mu.Lock()
	defer s.bus.mu.Unlock()
	if _, open := s.bus.subs[s]; open {
		delete(s.bus.subs, s)
		close(s.ch)
	}
}

// publishLocked queues an event, and drops the oldest one for it if need be. It does
// not block: only this sends, under the bus's lock.
func (s *EventSubscription) publishLocked(e Event) {
	for {
		select {
		case s.ch <- e:
			return
		default:
		}
		select {
		case <-s.ch:
			s.dropped.Add(1)
		default: // somebody has read meanwhile
		}
	}
}

// eventBus gives each event to all who subscribe.
type eventBus struct {
	mu     sync.Mutex // also guards sending on the channels, and closing them
	subs   map[*EventSubscription]struct{}
	closed bool
}

// maxEvents bounds the events that wait in one subscription.
const maxEvents = 65536

func (b *eventBus) add(buffer int) *EventSubscription {
	ch := make(chan Event, min(max(buffer, 1), maxEvents))
	s := &EventSubscription{C: ch, ch: ch, bus: b}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		close(ch)
		return s
	}
	if b.subs == nil {
		b.subs = make(map[*EventSubscription]struct{})
	}
	b.subs[s] = struct{}{}
	return s
}

// tell publishes an event of the node; it must not block.
func (b *eventBus) tell(e engine.Event, nodeName string) {
	out := Event{
		Kind: e.Kind, Structure: e.Group.Structure, Incarnation: e.Group.Incarnation, At: e.At,
		Catalog: e.Group.Structure == catalog.ID, NodeName: nodeName,
	}
	if !e.Node.IsZero() {
		out.Node = e.Node.String()
	}
	if !e.ByNode.IsZero() {
		out.ByNode = e.ByNode.String()
	}
	aboutNode := e.Kind == EventNodeJoined || e.Kind == EventNodeDown
	b.mu.Lock()
	defer b.mu.Unlock()
	for s := range b.subs {
		if !aboutNode || s.nodes.Load() {
			s.publishLocked(out)
		}
	}
}

// close ends all subscriptions.
func (b *eventBus) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for s := range b.subs {
		close(s.ch)
	}
	b.subs, b.closed = nil, true
}

// Events implements CopyCat.
func (a api) Events(buffer int) *EventSubscription { return a.events.add(buffer) }
