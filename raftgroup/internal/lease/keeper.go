package lease

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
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
	lastSent time.Duration // strictly increasing, since the leader orders pauses and renewals by it
	leases   []*Lease      // all but those whose pause the leader has agreed to
	byKey    map[key]*Lease
	acks     batches // sent with the next tick
}

// batches holds the keep-alives or acknowledgements for each node.
type batches map[id.Node][]*grouppb.KeepAlive

// NewKeeper returns a keeper without leases.
func NewKeeper(env *hostenv.Env, server Server) *Keeper {
	return &Keeper{env: env, server: server, byKey: make(map[key]*Lease)}
}

// Keep renews a lease until it ends. It must precede every other use of the lease.
func (k *Keeper) Keep(l *Lease) {
	l.keeper = k
	k.add(l)
}

func (k *Keeper) add(l *Lease) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.addLocked(l)
}

func (k *Keeper) addLocked(l *Lease) {
	if k.epoch.IsZero() {
		k.epoch = k.env.BootClock.Now()
	}
	if k.byKey[l.key] != l {
		k.leases, k.byKey[l.key] = append(k.leases, l), l
	}
}

// resume ends a pause, and sends the first keep-alive without waiting for a tick.
func (k *Keeper) resume(l *Lease) {
	k.mu.Lock()
	if !l.paused {
		k.mu.Unlock()
		return
	}
	l.mu.Lock()
	l.paused = false
	l.mu.Unlock()
	k.addLocked(l)
	l.due, l.voidUpTo = true, k.lastSent
	var due []renewal
	if holder := l.holder.Status(); l.takeDue(holder) {
		due = append(due, renewal{key: l.key, leader: holder.Leader, urgent: true})
	}
	sent := k.stampLocked(k.env.BootClock.Now().Sub(k.epoch))
	k.mu.Unlock()
	k.sendRenewals(due, sent)
}

func (k *Keeper) stampLocked(elapsed time.Duration) time.Duration {
	k.lastSent = max(elapsed, k.lastSent+1)
	return k.lastSent
}

// Acknowledge tells a node that its sessions were renewed by a confirmed leader.
func (k *Keeper) Acknowledge(to id.Node, m *grouppb.KeepAlive) {
	if m.Urgent {
		k.send(wire.KindKeepAliveAck, batches{to: {m}})
		return
	}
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
	k.sendRenewals(k.takeDue())
}

// renewal is a keep-alive to send.
type renewal struct {
	key     key
	leader  id.Node
	pauseIn uint64
	overdue bool // the lease has missed an acknowledgement
	urgent  bool
}

func (k *Keeper) sendRenewals(due []renewal, sent time.Duration) {
	if len(due) == 0 {
		return
	}
	type message struct {
		group   id.Group
		pauseIn uint64
	}
	out, messages := make(batches), make(map[message]*grouppb.KeepAlive)
	for _, r := range due {
		g := r.key.group
		m := messages[message{g, r.pauseIn}]
		if m == nil {
			m = &grouppb.KeepAlive{
				Structure: g.Structure[:], Birth: g.Incarnation.Birth, Recovery: g.Incarnation.Recovery, Sent: int64(sent), PauseIn: r.pauseIn, Urgent: r.urgent,
			}
			messages[message{g, r.pauseIn}] = m
			for _, node := range k.targets(r) {
				out[node] = append(out[node], m)
			}
		}
		m.Sessions = append(m.Sessions, r.key.session)
	}
	k.send(wire.KindKeepAlive, out)
}

// takeDue drops the leases that need no keep-alives, and returns those to renew now. Intervals count from the epoch,
// so that leases share messages. A lease is also due in a new term, and at every tick while it is overdue.
func (k *Keeper) takeDue() (due []renewal, sent time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.leases) == 0 {
		return nil, 0
	}
	now := k.env.BootClock.Now()
	elapsed := now.Sub(k.epoch)
	k.leases = slices.DeleteFunc(k.leases, func(l *Lease) bool {
		l.remainingAt(now) // the timer of watch does not count suspend
		every, holder := interval(l.ttl), l.holder.Status()
		if l.pauseIfUnused(now, holder) {
			l.due, l.voidUpTo = true, k.lastSent
		}
		if l.ctx.Err() != nil || l.paused && (l.pausedIn == holder.Term || holder.Leader.IsZero()) {
			delete(k.byKey, l.key) // until Use or LeaderChanged
			l.due = true
			return true
		}
		r := renewal{key: l.key, leader: holder.Leader, overdue: !l.paused && now.Sub(l.confirmedAt()) > 3*every}
		if l.paused {
			r.pauseIn = holder.Term
		}
		l.due = l.due || r.overdue || elapsed/every != k.lastTick/every || holder.Term != l.sent.Term && !holder.Leader.IsZero()
		if l.takeDue(holder) {
			due = append(due, r)
		}
		return false
	})
	if len(k.leases) == 0 {
		k.leases, k.byKey = nil, make(map[key]*Lease) // thousands may have paused
	}
	k.lastTick = elapsed
	return due, k.stampLocked(elapsed)
}

// takeDue reports whether to send a keep-alive now, and then counts it as sent. The keeper's mu must be held.
func (l *Lease) takeDue(holder HolderStatus) bool {
	if !l.due || !holder.canAct(l.sent) {
		return false
	}
	holder.Committed = max(holder.Committed, l.leaderApplied)
	l.due, l.sent = false, holder
	return true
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
			k.onAck(key{group, session}, m)
		}
	}
	return nil
}

func (k *Keeper) onAck(of key, m *grouppb.KeepAlive) {
	k.mu.Lock()
	defer k.mu.Unlock()
	l, sent := k.byKey[of], min(time.Duration(m.Sent), k.lastSent)
	if l == nil || sent <= l.voidUpTo {
		return
	}
	l.leaderApplied, l.canPause = max(l.leaderApplied, m.Applied), m.CanPause
	if l.paused {
		l.pausedIn = max(l.pausedIn, m.PauseIn)
		return
	}
	l.renew(k.epoch.Add(sent))
}
