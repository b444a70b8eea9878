package gossip

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

// A NonVoting node that only dials out stays outside memberlist: it probes nobody, and nobody probes it. Its scouts find
// the voting nodes, and the transport keeps a control connection to each. On those, the node publishes itself
// (feed.go), and hears of all nodes and replicas (sources.go).

// scoutAddress is what the scouts of a node without sockets advertise. They claim no cluster, so no member takes it in.
var scoutAddress = netip.MustParseAddrPort("127.0.0.1:0")

// ControlConn is a connection between a node that dials out and a voting node. It must be comparable.
type ControlConn interface {
	Peer() id.Node
	// Send does not block, and may keep the message. Messages arrive in order, and none is lost unless the connection ends.
	Send(message []byte)
	// Receive returns the next message, which belongs to the caller. An error ends the connection.
	Receive() ([]byte, error)
}

func (e *env) dialsOut() bool { return e.says.Load().dialsOut }

// ServeControl runs either end of a control connection, until Receive fails or the Gossip is closed. It returns at once
// on a NonVoting member of memberlist.
func (g *Gossip) ServeControl(conn ControlConn) {
	t := g.tracker
	if g.config.NonVoting && !g.dialsOut() || !t.do(func() { t.onConnected(conn) }) {
		return
	}
	defer t.do(func() { t.linger(sourceKey{conn.Peer(), conn}) })
	for {
		b, err := conn.Receive()
		if err != nil || !t.do(func() { t.countFault(t.takeFromControl(conn, b), b) }) {
			return
		}
	}
}

// ControlPeers returns the nodes to which a node that dials out must keep control connections: the live voting nodes,
// or all that may return while none is alive.
func (g *Gossip) ControlPeers() []id.Node {
	g.tracker.mu.RLock()
	defer g.tracker.mu.RUnlock()
	var live, lost []id.Node
	for node, m := range g.tracker.members {
		switch {
		case !m.identity.servesControl:
		case m.alive:
			live = append(live, node)
		case !m.identity.leaving:
			lost = append(lost, node)
		}
	}
	if len(live) == 0 {
		return lost
	}
	return live
}

// CheckDialOut returns ErrDialOutUnsupported if one of the nodes is alive and votes, but serves no control connections.
func CheckDialOut(nodes []Node) error {
	for _, n := range nodes {
		if n.Alive && !n.NonVoting && !n.ServesControl {
			return fmt.Errorf("node %s at %s: %w", n.ID, n.Transport, ErrDialOutUnsupported)
		}
	}
	return nil
}

// joinByScout enters the cluster of a node that has answered, and lists its voting nodes until control connections tell more.
func (g *Gossip) joinByScout(found peer) (id.Cluster, error) {
	g.contacts.joining <- struct{}{}
	defer func() { <-g.contacts.joining }()
	switch mine := g.cluster(); {
	case len(found.voters) == 0:
		return id.Cluster{}, fmt.Errorf("node %s: %w", found.node, errOnlyClient)
	case mine.IsZero():
		if err := g.enterCluster(found.cluster); err != nil {
			return id.Cluster{}, err
		}
	case mine != found.cluster: // another peer was faster
		return id.Cluster{}, fmt.Errorf("node %s is of cluster %s, this node has just joined %s", found.node, found.cluster, mine)
	}
	if !g.tracker.do(func() { g.tracker.takeScouted(found.voters) }) {
		return id.Cluster{}, ErrClosed
	}
	return found.cluster, nil
}

func (t *tracker) takeScouted(voters []listEntry) {
	t.linger(sourceKey{})
	t.takeEntries(t.sources[sourceKey{}], voters, true)
}

// DialOut turns a NonVoting member of memberlist into a node that only dials out, permanently. Its sockets stay open.
func (g *Gossip) DialOut() error {
	if !g.enter() {
		return fmt.Errorf("leaving memberlist: %w", ErrClosed)
	}
	defer g.owned.Done()
	g.staying <- struct{}{}
	defer func() { <-g.staying }()
	members := g.tracker.liveMembers()
	maps.DeleteFunc(members, func(_ id.Node, m member) bool { return m.identity.nonVoting })
	var voters []listEntry
	for node, m := range members {
		voters = append(voters, listEntry{nodeEvent: nodeEvent{node: node, alive: true, identity: m.identity, address: m.address}})
	}
	_ = g.list.Load().Leave(time.Nanosecond) // it only reports that the broadcast is still queued
	g.tell(g.confidants(), time.Second, 0)   // if none answers, the members notice by themselves
	_ = g.list.Load().Shutdown()             // the transport is only lent to it, so nothing can fail
	if err := g.say(func(i *identity) { *i = i.withoutAddress() }); err != nil {
		return err
	}
	g.lists++
	g.owned.Go(g.discardIncoming)
	g.tracker.do(func() {
		g.tracker.inbox.follow(g.lists)
		g.tracker.followed = g.lists
		g.tracker.takeScouted(voters)
		g.tracker.loseOthers()
	})
	return nil
}

// AwaitListed returns when a voting node has listed this node, which only dials out. The error is ErrDuplicateNode
// if the voting nodes serve another process with this node's ID, or the cause of ctx.
func (g *Gossip) AwaitListed(ctx context.Context) error {
	for pause := g.timing.settle; ; pause *= 2 {
		select {
		case <-g.tracker.isListed:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pause):
		}
		asking, cancel := context.WithTimeout(ctx, g.timing.contact)
		isCopy := g.membersRefuse(asking)
		cancel()
		if isCopy {
			return fmt.Errorf("%w: node %s is connected from elsewhere", ErrDuplicateNode, g.name)
		}
	}
}

// takeOwnEntry takes in what a voting node lists of this node.
func (t *tracker) takeOwnEntry(e listEntry) {
	switch {
	case !e.identity.dialsOut || e.identity.incarnation != t.incarnation():
	case e.alive:
		wakeup.Send(t.isListed)
	case e.farewell != noFarewell:
		wakeup.Send(t.hasFarewellEcho)
	}
}

// departOnControl publishes this node's farewell, and waits until a voting node has passed it on.
func (g *Gossip) departOnControl(f farewell, limit time.Duration) error {
	t, isConnected := g.tracker, false
	t.do(func() {
		isConnected = slices.ContainsFunc(slices.Collect(maps.Values(t.sources)), func(s *source) bool { return s.stage == greeted })
		t.lastWord = f
		t.publish(time.Now())
	})
	if !isConnected {
		return errNoVoterAnswers
	}
	select {
	case <-t.hasFarewellEcho:
		return nil
	case <-time.After(limit):
	case <-g.ctx.Done():
	}
	return errNoVoterAnswers
}
