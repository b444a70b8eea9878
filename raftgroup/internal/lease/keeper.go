package lease

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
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
		k.epoch = k.env.BootClock.Now()
	}
	k.leases, k.byKey[l.key] = append(k.leases, l), l
}

// Acknowledge tells a node that its sessions were renewed by a confirmed leader.
func (k *Keeper) Acknowledge(to id.Node, m *grouppb.KeepAlive) {
	k.mu.Lock()
	defer k.mu.Unlock()
	lazymap.Put(&k.acks, to, append(k.acks[to], m))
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
	for _, r := range due {
		g := r.key.group
		if byGroup[g] == nil {
			byGroup[g] = &grouppb.KeepAlive{Structure: g.Structure[:], Birth: g.Incarnation.Birth, Recovery: g.Incarnation.Recovery, Sent: int64(sent)}
			for _, node := range k.targets(r) {
				out[node] = append(out[node], byGroup[g])
			}
		}
		byGroup[g].Sessions = append(byGroup[g].Sessions, r.key.session)
	}
	k.send(wire.KindKeepAlive, out)
}

// renewal is a keep-alive to send.
type renewal struct {
	key     key
	leader  id.Node
	overdue bool // the lease has missed an acknowledgement
}

// takeDue drops the leases that have ended, and returns those to renew now. Intervals count from the epoch,
// so that leases share messages. A lease is also due in a new term, and at every tick while it is overdue.
func (k *Keeper) takeDue() (due []renewal, elapsed time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.leases) == 0 {
		return nil, 0
	}
	now := k.env.BootClock.Now()
	elapsed = now.Sub(k.epoch)
	k.leases = slices.DeleteFunc(k.leases, func(l *Lease) bool {
		l.remainingAt(now) // the timer of watch does not count suspend
		if l.ctx.Err() != nil {
			delete(k.byKey, l.key)
			return true
		}
		every, holder := interval(l.ttl), l.holder.Status()
		overdue := now.Sub(l.confirmedAt()) > 3*every
		l.due = l.due || overdue || elapsed/every != k.lastTick/every || holder.Term != l.sent.Term && !holder.Leader.IsZero()
		if l.due && holder.canAct(l.sent) {
			holder.Committed = max(holder.Committed, l.leaderApplied)
			l.due, l.sent = false, holder
			due = append(due, renewal{l.key, holder.Leader, overdue})
		}
		return false
	})
	k.lastTick = elapsed
	return due, elapsed
}

// canAct reports whether a holder could learn of a grant and release it. A holder that lags can, if it has
// made progress since its last keep-alive.
func (h HolderStatus) canAct(before HolderStatus) bool {
	return h.Running && (max(h.Applied, h.Hidden) >= before.Committed || h.Applied > before.Applied)
}

// targets returns the leader. If it is unknown or silent, the other replicas are tried too: the local one
// may not have heard of its successor.
func (k *Keeper) targets(r renewal) (nodes []id.Node) {
	if r.leader.IsZero() || r.overdue {
		holders := k.env.Directory.Holders(r.key.group.Structure)
		nodes = append(nodes, holders[:min(len(holders), maxGuesses)]...)
	}
	if !r.leader.IsZero() && !slices.Contains(nodes, r.leader) {
		nodes = append(nodes, r.leader)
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
			if l != nil {
				l.leaderApplied = max(l.leaderApplied, m.Applied)
			}
			k.mu.Unlock()
			if l != nil {
				l.renew(sent)
			}
		}
	}
	return nil
}
