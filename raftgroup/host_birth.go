package raftgroup

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// Prepare makes this node's replica of a birth that is not decided: durable,
// not gossiped, neither voting nor electing. Doing it again changes nothing.
// Errors: ErrLeaving and ErrClosed, of a node that would soon be gone with the
// new group's vote; ErrBusy while another call prepares the same birth; and what the
// log says of itself (wal.ErrDiskFull, wal.ErrFailed), unless there is no other node.
func (h *Host) Prepare(genesis api.Genesis) error {
	self, ok := replicaFor(genesis.Members, h.env.Node)
	if !ok {
		return fmt.Errorf("group %s: %w: this node is none of its first members", genesis.Group, ErrMalformedEntry)
	}
	known, err := h.registry.beginPrepare(genesis)
	if known || err != nil {
		return err
	}
	defer h.registry.endCreate(genesis.Token)
	if err := h.env.Log.Health(); err != nil && len(h.env.LiveNodes()) > 1 {
		return fmt.Errorf("group %s: new replica: %w", genesis.Group, err) // others may have room; a lone node has no choice
	}
	_, err = h.rt.Create(grouppb.Replica{Replica: uint64(self), Phase: grouppb.Replica_PREPARED, Genesis: wire.EncodeGenesis(genesis)}, nil, nil)
	return err
}

// beginPrepare reports whether there is a replica of this birth already. If not, the
// caller makes one.
func (reg *registry) beginPrepare(genesis api.Genesis) (known bool, err error) {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	if reg.byToken[genesis.Token] != nil {
		return true, nil
	}
	return false, reg.beginCreateLocked(genesis)
}

// beginCreateLocked has nobody else make a replica of a birth until endCreate: two
// replicas of one ReplicaID would be two votes of one voter. A node that leaves makes
// none: what has begun before, Vacate waits for.
func (reg *registry) beginCreateLocked(genesis api.Genesis) error {
	if _, busy := reg.creating[genesis.Token]; busy {
		return fmt.Errorf("%w: a replica of this birth is being made", api.ErrBusy)
	}
	if err := reg.host.joinableLocked(genesis.Group.Structure); err != nil {
		return err
	}
	reg.creating[genesis.Token] = genesis.Group.Structure
	return nil
}

func (reg *registry) endCreate(token api.Token) {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	delete(reg.creating, token)
}

// StartPrepared starts the replica that was prepared under a token: the birth
// is decided, and born is its incarnation. Doing it again changes nothing.
func (h *Host) StartPrepared(ctx context.Context, token api.Token, born id.Incarnation) error {
	p, ok := h.PreparedUnder(token)
	if !ok {
		return nil
	}
	_, err := replica.Ask(ctx, p.group, replica.Start{Born: born})
	if early, ok := h.registry.takeEarly(p.Genesis.Group.Structure); ok && err == nil {
		h.HandleMessage(early.from, early.message)
	}
	return err
}

// earlyMessage has overtaken the start of a prepared replica. Typically it is the first request for a vote.
type earlyMessage struct {
	from    id.Node
	message api.Message
}

// maxEarlyBytes bounds an earlyMessage.
const maxEarlyBytes = 256

// holdEarly keeps the latest small message for a structure with a prepared replica, until StartPrepared.
// It returns the replica instead if that has started meanwhile.
func (reg *registry) holdEarly(from id.Node, m api.Message) *replica.Replica {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	if g := reg.groups[m.Group]; g != nil {
		return g
	}
	for _, p := range reg.prepared {
		if p.Genesis.Group.Structure == m.Group.Structure && len(m.Payload) <= maxEarlyBytes {
			lazymap.Put(&reg.early, m.Group.Structure, earlyMessage{from, m})
			break
		}
	}
	return nil
}

func (reg *registry) takeEarly(s id.Structure) (earlyMessage, bool) {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	early, ok := reg.early[s]
	delete(reg.early, s)
	return early, ok
}

// startDecided starts the replica that was prepared here for the very birth
// that a group has come from: the group's answer shows that it is decided. A
// second replica of the group, under another ReplicaID, would stand beside it
// when it is started after all. Nil: none was prepared.
func (h *Host) startDecided(born api.Genesis) (*replica.Replica, error) {
	h.mu.Lock()
	started, prepared := h.registry.groups[born.Group], h.registry.prepared[born.Token]
	h.mu.Unlock()
	if started != nil {
		return started, nil // meanwhile
	}
	g := prepared.group
	if g == nil {
		return nil, nil
	}
	if born.Group.Incarnation.Recovery != 0 || !maps.Equal(prepared.Genesis.Members, born.Members) {
		return nil, h.DiscardPrepared(h.env.Ctx, born.Token) // a group that was rebuilt since has no place for it
	}
	if err := h.StartPrepared(h.env.Ctx, born.Token, born.Group.Incarnation); err != nil {
		return nil, err
	}
	return g, nil
}

// DiscardPrepared removes the replica that was prepared under a token. The
// caller has made sure that the birth can not be decided for this token any
// more. A started replica is left alone.
func (h *Host) DiscardPrepared(ctx context.Context, token api.Token) error {
	p, ok := h.PreparedUnder(token)
	if !ok {
		return nil
	}
	_, err := h.offline.remove(p.group, replica.Retire{Ctx: ctx})
	return err
}

// PreparedReplica is a replica whose birth this node does not know the outcome of.
type PreparedReplica struct {
	Genesis api.Genesis
	group   *replica.Replica
}

// Prepared lists the replicas whose birth is not decided.
func (h *Host) Prepared() []PreparedReplica {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.SortedFunc(maps.Values(h.registry.prepared), func(a, b PreparedReplica) int { return bytes.Compare(a.Genesis.Token[:], b.Genesis.Token[:]) })
}

// NumPrepared is how many replicas Prepared would list.
func (h *Host) NumPrepared() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.registry.prepared)
}

// PreparedUnder finds the one of them that has a token.
func (h *Host) PreparedUnder(token api.Token) (PreparedReplica, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p, ok := h.registry.prepared[token]
	return p, ok
}

// Found makes this node's replica of a group whose first members have agreed on it without
// a catalog: the catalog of a new cluster. Doing it again changes nothing.
func (h *Host) Found(genesis api.Genesis) error {
	self, ok := replicaFor(genesis.Members, h.env.Node)
	if !ok {
		return fmt.Errorf("group %s: %w: this node is none of its first members", genesis.Group, ErrMalformedEntry)
	}
	if _, ok := h.registry.currentOf(genesis.Group.Structure); ok {
		return nil
	}
	_, err := h.rt.Create(grouppb.Replica{Replica: uint64(self), Phase: grouppb.Replica_STARTED, Genesis: wire.EncodeGenesis(genesis)}, nil, nil)
	return err
}

// Genesis returns what this node's replica of a group has started from. Its map is shared, and must not be changed.
func (h *Host) Genesis(key id.Group) (_ api.Genesis, here bool) {
	g := h.registry.replica(key)
	if g == nil {
		return api.Genesis{}, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return *g.Genesis(), true
}

// startDeferred creates this node's deferred voter of a group, if it has one. See Config.StartDeferred.
func (h *Host) startDeferred(ctx context.Context, genesis api.Genesis) error {
	if h.env.StartDeferred == nil || h.registry.replica(genesis.Group) != nil {
		return nil
	}
	ctx, cancel := h.env.Tasks.Within(ctx, h.env.CallTimeout/2) // a leader may wait for the answer
	defer cancel()
	return h.env.StartDeferred(ctx, genesis)
}

// isPrepared reports whether a replica waits here for its birth to be decided,
// or is being made.
func (reg *registry) isPrepared(s id.Structure, r id.Replica) bool {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	for _, p := range reg.prepared {
		if p.Genesis.Group.Structure == s && p.group.ID() == r {
			return true
		}
	}
	for _, being := range reg.creating {
		if being == s {
			return true
		}
	}
	return false
}

// DiskFull returns wal.ErrDiskFull, wrapped, while this node's disk is full. It asks the file system.
func (h *Host) DiskFull() error { return h.env.LogIsFull() }
