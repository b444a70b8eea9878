package gossip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/hashicorp/memberlist"
)

// delegate is what memberlist calls. Every method may run in any goroutine;
// NotifyAlive, NotifyConflict and the events run under memberlist's lock. None
// of them calls memberlist, and none waits for anyone who does.
type delegate struct {
	g    *Gossip
	list uint64 // which of its memberlists calls
}

var (
	_ memberlist.Delegate         = delegate{}
	_ memberlist.AliveDelegate    = delegate{}
	_ memberlist.MergeDelegate    = delegate{}
	_ memberlist.EventDelegate    = delegate{}
	_ memberlist.ConflictDelegate = delegate{}
)

// errLooking refuses nodes while one side has no cluster yet. Until then a node
// stays alone in its memberlist, so that it cannot carry the nodes of one
// cluster into another, and two nodes that look do not count for each other.
var errLooking = errors.New("looking for a cluster")

func (d delegate) NodeMeta(int) []byte { return d.g.says.Load().meta }

func (d delegate) NotifyMsg(b []byte) { d.g.tracker.inbox.putMessage(b) }

func (d delegate) GetBroadcasts(overhead, limit int) [][]byte {
	return d.g.tracker.queue.GetBroadcasts(overhead, limit)
}

// LocalState is called without memberlist's lock.
func (d delegate) LocalState(bool) []byte { return d.g.hello() }

func (d delegate) MergeRemoteState(b []byte, _ bool) {
	d.g.heard(b)
	d.g.tracker.inbox.putMessage(b)
}

// NotifyAlive lets only live nodes of our own cluster in.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	misnamed := d.g.routes.learn(n)
	if n.Name == d.g.name {
		return nil // memberlist refutes what is said of ourselves
	}
	mine := d.g.cluster()
	if mine.IsZero() {
		return errLooking
	}
	node, m, err := identify(n)
	switch {
	case err != nil:
	case m.cluster.IsZero():
		return errLooking
	case m.cluster != mine:
		d.g.counters.foreign.Add(1)
		err = fmt.Errorf("%w: node %s at %s is of cluster %s, this node of %s", ErrWrongCluster, node, n.Address(), m.cluster, mine)
	case misnamed != nil:
		err = misnamed
	case n.Address() == d.g.address().String():
		// It was there before this node, and has not yet said where it is now. Or both
		// have the same Hostname by mistake.
		err = fmt.Errorf("node %s is said to be at %s, where this node is", node, n.Address())
	case d.g.tracker.full(node):
		err = fmt.Errorf("%w: %d nodes", ErrTooMany, defaultLimits.nodes)
	default:
		return nil
	}
	d.g.tracker.inbox.putRefusal(n.Name, err.Error())
	return err
}

// NotifyMerge refuses the state of a peer that knows foreigners and none of us.
// A single foreigner among ours is left to NotifyAlive: or else one stray node
// could keep a cluster from merging. It also refuses another process of this node:
// where that is says nothing about where members locate this node.
func (d delegate) NotifyMerge(peers []*memberlist.Node) error {
	for _, n := range peers {
		_ = d.g.routes.learn(n) // NotifyAlive refuses a node that is misnamed
	}
	if len(peers) == 1 && peers[0].Name == d.g.name && peers[0].Address() != d.g.address().String() {
		if last := d.g.lastHome.Load(); last == nil || last.String() != peers[0].Address() { // not a scout of its own that a move overtook
			d.g.sawDuplicate(peers[0].Address())
		}
		return ErrDuplicateNode
	}
	for _, n := range peers {
		if n.Name == d.g.name && (n.State == memberlist.StateAlive || n.State == memberlist.StateSuspect) && n.Address() != d.g.address().String() {
			d.heldAt(n)
		}
	}
	mine := d.g.cluster()
	var foreign *memberlist.Node
	var theirs id.Cluster
	for _, n := range peers {
		_, m, err := identify(n)
		switch {
		case err != nil || m.cluster.IsZero():
		case m.cluster == mine:
			return nil
		case foreign == nil && !mine.IsZero():
			foreign, theirs = n, m.cluster
		}
	}
	if foreign == nil {
		return nil
	}
	d.g.counters.foreign.Add(1)
	err := fmt.Errorf("%w: node %s at %s is of cluster %s, this node of %s", ErrWrongCluster, foreign.Name, foreign.Address(), theirs, mine)
	d.g.tracker.inbox.putRefusal(foreign.Name, err.Error())
	d.g.conflicts.note(ForeignContact, foreign.Address(), err)
	return err
}

func (d delegate) NotifyJoin(n *memberlist.Node)   { d.event(n, true) }
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.event(n, true) }
func (d delegate) NotifyLeave(n *memberlist.Node)  { d.event(n, false) }

func (d delegate) event(n *memberlist.Node, alive bool) {
	if n.Name == d.g.name {
		d.g.advertised.Store(new(slices.Clone(n.Meta)))
		return
	}
	node, m, err := identify(n)
	if err != nil {
		return // NotifyAlive has let no such node in
	}
	d.g.routes.list(advertisedBy(n), m)
	d.g.tracker.inbox.putEvent(nodeEvent{node: node, alive: alive, identity: m, address: advertisedBy(n), list: d.list})
}

// NotifyConflict hears of two addresses for one name. If it is another node's, that
// has moved, and is refused until its former life has left or has been dead for long
// enough: it is to be asked again then.
func (d delegate) NotifyConflict(existing, other *memberlist.Node) {
	if existing.Name == d.g.name {
		d.heldAt(other)
	} else if ip, ok := netip.AddrFromSlice(other.Addr); ok {
		d.g.contacts.movedTo(netip.AddrPortFrom(ip.Unmap(), other.Port))
	}
}

// heldAt takes in that a member holds this node to be at another address: most likely
// that of its former life.
func (d delegate) heldAt(n *memberlist.Node) {
	d.g.contacts.heldAt(&net.TCPAddr{IP: slices.Clone(n.Addr), Port: int(n.Port)})
}

// identify reads what a memberlist node says of itself. The result holds no
// memory of memberlist's.
func identify(n *memberlist.Node) (id.Node, identity, error) {
	node, err := id.ParseNode(n.Name)
	if err != nil {
		return id.Node{}, identity{}, fmt.Errorf("%w: name: %w", ErrMalformed, err)
	}
	m, err := decodeIdentity(n.Meta)
	return node, m, err
}
