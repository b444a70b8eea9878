package raftgroup

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/wal"
)

// Prepare makes this node's replica of a birth that is not decided: durable,
// not gossiped, neither voting nor electing. Doing it again changes nothing.
// Errors: ErrLeaving and ErrClosed, of a node that would soon be gone with the
// new group's vote; ErrBusy while another call prepares the same birth; and what the
// log says of itself (wal.ErrDiskFull, wal.ErrFailed), unless there is no other node.
func (h *Host) Prepare(genesis Genesis) error {
	self, ok := replicaFor(genesis.Members, h.cfg.Node)
	if !ok {
		return fmt.Errorf("group %s: %w: this node is none of its first members", genesis.Group, ErrMalformedEntry)
	}
	known, err := h.beginPrepare(genesis)
	if known || err != nil {
		return err
	}
	defer h.endCreate(genesis.Token)
	if err := h.log.Health(); err != nil && len(h.liveNodes()) > 1 {
		return fmt.Errorf("group %s: new replica: %w", genesis.Group, err) // others may have room; a lone node has no choice
	}
	_, err = h.create(grouppb.Replica{Replica: uint64(self), Phase: grouppb.Replica_PREPARED, Genesis: genesis.encode()}, nil, nil)
	return err
}

// beginPrepare reports whether there is a replica of this birth already. If not, the
// caller makes one.
func (h *Host) beginPrepare(genesis Genesis) (known bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byToken[genesis.Token] != nil {
		return true, nil
	}
	return false, h.beginCreateLocked(genesis)
}

// beginCreateLocked has nobody else make a replica of a birth until endCreate: two
// replicas of one ReplicaID would be two votes of one voter. A node that leaves makes
// none: what has begun before, Vacate waits for.
func (h *Host) beginCreateLocked(genesis Genesis) error {
	if _, busy := h.creating[genesis.Token]; busy {
		return fmt.Errorf("%w: a replica of this birth is being made", ErrBusy)
	}
	if err := h.joinableLocked(genesis.Group.Structure); err != nil {
		return err
	}
	h.creating[genesis.Token] = genesis.Group.Structure
	return nil
}

func (h *Host) endCreate(token Token) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.creating, token)
}

// StartPrepared starts the replica that was prepared under a token: the birth
// is decided, and born is its incarnation. Doing it again changes nothing.
func (h *Host) StartPrepared(ctx context.Context, token Token, born id.Incarnation) error {
	h.mu.Lock()
	g := h.prepared[token].group
	h.mu.Unlock()
	if g == nil {
		return nil
	}
	_, err := inStep(ctx, g, func(reply func(struct{}, error)) {
		g.becomeStarted(born, func(err error) { reply(struct{}{}, err) })
	})
	return err
}

// startDecided starts the replica that was prepared here for the very birth
// that a group has come from: the group's answer shows that it is decided. A
// second replica of the group, under another ReplicaID, would stand beside it
// when it is started after all. Nil: none was prepared.
func (h *Host) startDecided(born Genesis) (*Group, error) {
	h.mu.Lock()
	started, prepared := h.groups[born.Group], h.prepared[born.Token]
	h.mu.Unlock()
	if started != nil {
		return started, nil // meanwhile
	}
	g := prepared.group
	if g == nil {
		return nil, nil
	}
	if born.Group.Incarnation.Recovery != 0 || !maps.Equal(prepared.Genesis.Members, born.Members) {
		return nil, h.DiscardPrepared(h.ctx, born.Token) // a group that was rebuilt since has no place for it
	}
	if err := h.StartPrepared(h.ctx, born.Token, born.Group.Incarnation); err != nil {
		return nil, err
	}
	return g, nil
}

// becomeStarted turns a prepared replica into a started one: durable first.
func (g *Group) becomeStarted(born id.Incarnation, done func(error)) {
	if g.record.Phase != grouppb.Replica_PREPARED {
		done(nil)
		return
	}
	genesis := g.genesis
	genesis.Group.Incarnation = born
	meta := g.record
	meta.Phase = grouppb.Replica_STARTED
	data, err := encodeReplica(meta, genesis)
	if err != nil {
		done(err)
		return
	}
	g.host.log.Submit([]wal.Update{{Group: g.localID, Meta: data}}, func(err error) {
		posted := g.call(func() {
			if err == nil && g.retired { // this is its last step: it is being removed
				err = g.failure
			}
			if err != nil || g.record.Phase != grouppb.Replica_PREPARED {
				done(err)
				return
			}
			g.record = meta
			st, err := g.host.log.State(g.localID)
			if err == nil {
				err = g.start(st, genesis)
			}
			if err == nil {
				if g.self == slices.Min(slices.Collect(maps.Keys(genesis.Members))) {
					g.campaignTicks = birthCampaignTicks
					g.campaignAtBirth()
				}
				g.host.register(g)
			}
			done(err)
		})
		if !posted { // it has had its last step
			done(fmt.Errorf("group %s: %w", genesis.Group, ErrClosed))
		}
	})
}

// DiscardPrepared removes the replica that was prepared under a token. The
// caller has made sure that the birth can not be decided for this token any
// more. A started replica is left alone.
func (h *Host) DiscardPrepared(ctx context.Context, token Token) error {
	h.mu.Lock()
	g := h.prepared[token].group
	h.mu.Unlock()
	if g == nil {
		return nil
	}
	_, err := h.remove(ctx, g, nil)
	return err
}

// PreparedReplica is a replica whose birth this node does not know the outcome of.
type PreparedReplica struct {
	Genesis Genesis
	Created time.Time
	group   *Group
}

// Prepared lists the replicas whose birth is not decided.
func (h *Host) Prepared() []PreparedReplica {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []PreparedReplica
	for _, p := range h.prepared {
		out = append(out, p)
	}
	slices.SortFunc(out, func(a, b PreparedReplica) int { return bytes.Compare(a.Genesis.Token[:], b.Genesis.Token[:]) })
	return out
}

// NumPrepared is how many replicas Prepared would list.
func (h *Host) NumPrepared() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.prepared)
}

// PreparedUnder finds the one of them that has a token.
func (h *Host) PreparedUnder(token Token) (PreparedReplica, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p, ok := h.prepared[token]
	return p, ok
}

// Found makes the first replica of a group that this node alone decides about:
// the catalog of a new cluster. Doing it again changes nothing.
func (h *Host) Found(genesis Genesis) error {
	self, ok := replicaFor(genesis.Members, h.cfg.Node)
	if !ok || len(genesis.Members) != 1 {
		return fmt.Errorf("group %s: %w: a founded group has this node as its only member", genesis.Group, ErrMalformedEntry)
	}
	if _, ok := h.Group(genesis.Group.Structure); ok {
		return nil
	}
	_, err := h.create(grouppb.Replica{Replica: uint64(self), Phase: grouppb.Replica_STARTED, Genesis: genesis.encode()}, nil, nil)
	return err
}

// birthCampaignTicks is how long the first replica of a new group asks to lead: by
// then its brothers have been started, or are not to be waited for.
const birthCampaignTicks = 10

// campaignAtBirth has one replica of a group that was just born ask for the lead at
// once, instead of everybody waiting out an election time-out.
func (g *Group) campaignAtBirth() {
	if g.campaignTicks == 0 || g.catchingUp {
		return
	}
	g.campaignTicks--
	if g.lead != raft.None || g.role == raft.StateCandidate || g.campaignTicks%2 == 0 {
		return // every other tick: an answer takes a round trip
	}
	if err := g.rn.Campaign(); err != nil {
		g.log.Debug("does not ask to lead", "error", err)
	}
}
