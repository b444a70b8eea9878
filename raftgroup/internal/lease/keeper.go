package lease

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// maxMessageBytes is the size at which a batch is split.
	maxMessageBytes = 16 << 10
	// maxGuesses bounds the nodes that get a keep-alive while the leader is unknown.
	maxGuesses = 7
)

// Server is the host, as the receiver of keep-alives.
type Server interface {
	// KeepAlive passes a keep-alive to the group's replica, if it leads. It must not block.
	KeepAlive(from id.Node, group id.Group, m *grouppb.KeepAlive)
}

// Keeper exchanges the keep-alives of one host, as holder and as leader. It is safe for concurrent use.
type Keeper struct {
	env    *hostenv.Env
	server Server

	mu       sync.Mutex
	epoch    time.Time // KeepAlive.Sent counts from here
	lastTick time.Duration
	leases   []*Lease
	byKey    map[key]*Lease
	acks     batches // sent with the next tick
}

// batches holds the keep-alives or acknowledgements for each node.
type batches map[id.Node][]*grouppb.KeepAlive

// NewKeeper returns a keeper without leases.
func NewKeeper(env *hostenv.Env, server Server) *Keeper {
	return &Keeper{env: env, server: server, byKey: make(map[key]*Lease)}
}

// Keep renews a lease until it ends.
func (k *Keeper) Keep(l *Lease) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.epoch.IsZero() {
		k.epoch = k.env.Clock.Now()
	}
	k.leases, k.byKey[l.key] = append(k.leases, l), l
}

// Acknowledge tells a node that its sessions were renewed by a confirmed leader.
func (k *Keeper) Acknowledge(to id.Node, m *grouppb.KeepAlive) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.acks == nil {
		k.acks = make(batches)
	}
	k.acks[to] = append(k.acks[to], m)
}

// Tick sends what is due.
func (k *Keeper) Tick() {
	k.mu.Lock()
	acks := k.acks
	k.acks = nil
	k.mu.Unlock()
	k.send(wire.KindKeepAliveAck, acks)

	due, sent := k.takeDue()
	out, byGroup := make(batches), make(map[id.Group]*grouppb.KeepAlive)
	for _, l := range due {
		g := l.key.group
		if byGroup[g] == nil {
			byGroup[g] = &grouppb.KeepAlive{Structure: g.Structure[:], Birth: g.Incarnation.Birth, Recovery: g.Incarnation.Recovery, Sent: int64(sent)}
			for _, node := range k.targets(l) {
				out[node] = append(out[node], byGroup[g])
			}
		}
		byGroup[g].Sessions = append(byGroup[g].Sessions, l.key.session)
	}
	k.send(wire.KindKeepAlive, out)
}

// takeDue drops the leases that have ended, and returns those to renew now. Intervals count from the epoch,
// so that leases share messages. A lease that has missed an acknowledgement is due at every tick.
func (k *Keeper) takeDue() (due []*Lease, elapsed time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.leases) == 0 {
		return nil, 0
	}
	now := k.env.Clock.Now()
	elapsed = now.Sub(k.epoch)
	k.leases = slices.DeleteFunc(k.leases, func(l *Lease) bool {
		if l.ctx.Err() != nil {
			delete(k.byKey, l.key)
			return true
		}
		if every := interval(l.ttl); elapsed/every != k.lastTick/every || l.isOverdue(now) {
			due = append(due, l)
		}
		return false
	})
	k.lastTick = elapsed
	return due, elapsed
}

func (l *Lease) isOverdue(now time.Time) bool { return now.Sub(l.confirmedAt()) > 3*interval(l.ttl) }

// targets returns the leader. If it is unknown or silent, the other replicas are tried too: the local one
// may be stopped, or in the middle of being replaced.
func (k *Keeper) targets(l *Lease) (nodes []id.Node) {
	leader := l.holder.Leader()
	if leader.IsZero() || l.isOverdue(k.env.Clock.Now()) {
		holders := k.env.Directory.Holders(l.key.group.Structure)
		nodes = append(nodes, holders[:min(len(holders), maxGuesses)]...)
	}
	if !leader.IsZero() && !slices.Contains(nodes, leader) {
		nodes = append(nodes, leader)
	}
	return nodes
}

func (k *Keeper) send(kind byte, out batches) {
	if len(out) == 0 {
		return
	}
	for _, node := range slices.SortedFunc(maps.Keys(out), id.Node.Compare) {
		if node == k.env.Node {
			_ = k.receive(node, kind, out[node]) // this host's own messages are well formed
			continue
		}
		for rest := out[node]; len(rest) > 0; {
			n := 0
			for size := 0; n < len(rest) && size < maxMessageBytes; n++ {
				size += rest[n].Size()
			}
			k.env.SendNode(node, kind, &grouppb.KeepAlives{Groups: rest[:n]})
			rest = rest[n:]
		}
	}
	k.env.Network.Flush()
}

// Handle takes a message of KindKeepAlive or KindKeepAliveAck.
func (k *Keeper) Handle(from id.Node, kind byte, body []byte) error {
	var m grouppb.KeepAlives
	if err := wire.Decode(body, &m); err != nil {
		return err
	}
	return k.receive(from, kind, m.Groups)
}

func (k *Keeper) receive(from id.Node, kind byte, groups []*grouppb.KeepAlive) error {
	for _, m := range groups {
		group, err := wire.GroupKey(m)
		if err != nil {
			return err
		}
		if kind == wire.KindKeepAlive {
			k.server.KeepAlive(from, group, m)
			continue
		}
		for _, session := range m.Sessions {
			k.mu.Lock()
			l, sent := k.byKey[key{group, session}], k.epoch.Add(min(time.Duration(m.Sent), k.lastTick))
			k.mu.Unlock()
			if l != nil {
				l.renew(sent)
			}
		}
	}
	return nil
}
