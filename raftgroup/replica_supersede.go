package raftgroup

import (
	"context"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/wal"
)

// Lives asks a node for the incarnation of the replica of a structure that it
// runs; zero if it has none. What a node says of itself is no hint of gossip's:
// a replica is started by a birth that was committed, or by an operator.
func (h *Host) Lives(ctx context.Context, node id.Node, s id.Structure) (id.Incarnation, error) {
	resp, err := h.askLives(ctx, node, s)
	return id.Incarnation{Birth: resp.Birth, Recovery: resp.Recovery}, err
}

// Keeps is Lives of a replica that may have stopped: it may run again when its
// node has been started anew, and be rebuilt from.
func (h *Host) Keeps(ctx context.Context, node id.Node, s id.Structure) (id.Incarnation, error) {
	resp, err := h.askLives(ctx, node, s)
	if resp.HeldBirth == 0 {
		return id.Incarnation{Birth: resp.Birth, Recovery: resp.Recovery}, err
	}
	return id.Incarnation{Birth: resp.HeldBirth, Recovery: resp.HeldRecovery}, err
}

func (h *Host) askLives(ctx context.Context, node id.Node, s id.Structure) (resp grouppb.LivesResponse, _ error) {
	if err := h.ask(ctx, node, methodLives, &grouppb.LivesRequest{Structure: s[:]}, &resp); err != nil {
		return grouppb.LivesResponse{}, fmt.Errorf("structure %s: ask node %s what lives there: %w", s, node, err)
	}
	return resp, nil
}

// serveLives says which life of a structure this node has, and whether it runs.
func (h *Host) serveLives(request []byte) (protoMessage, error) {
	var req grouppb.LivesRequest
	s, err := structureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	resp := &grouppb.LivesResponse{}
	held := func(g *Group) {
		resp.HeldBirth, resp.HeldRecovery = g.key.Incarnation.Birth, g.key.Incarnation.Recovery
	}
	for _, g := range h.restarting() {
		if g.key.Structure == s {
			held(g)
		}
	}
	if g, ok := h.Group(s); ok {
		if held(g); !g.Status().Failed {
			resp.Birth, resp.Recovery = resp.HeldBirth, resp.HeldRecovery
		}
	}
	return resp, nil
}

// Supersede sets this node's replica of a group aside, since an operator has
// rebuilt the group from another one: durable first, then it stops for good. It
// is kept for the operator, log, snapshots and all, and not used any more.
// Its subscriptions end with ErrRebuilt. Doing it again changes nothing.
func (h *Host) Supersede(ctx context.Context, key id.Group, by id.Incarnation) error {
	if !key.Incarnation.Less(by) || key.Incarnation.Birth != by.Birth {
		return fmt.Errorf("group %s: %w: %s is no later life of it", key, errRefused, by)
	}
	g := h.replica(key)
	if g == nil {
		return nil
	}
	_, err := inStep(ctx, g, func(reply func(struct{}, error)) { g.supersede(by, func(err error) { reply(struct{}{}, err) }) })
	return err
}

// supersede writes down that this replica is superseded, and then stops it.
func (g *Group) supersede(by id.Incarnation, done func(error)) {
	g.shelve(nil, func(err error) {
		if err == nil {
			g.becomeSuperseded(by)
		}
		done(err)
	})
}

// shelve records that this replica is kept and never started again: superseded, or quarantined
// if why is not nil. A call of done without an error runs in the step, and has to take the replica off the host.
func (g *Group) shelve(why *grouppb.Quarantine, done func(error)) {
	meta := g.record
	meta.Version, meta.Phase, meta.Quarantine = supersededVersion, grouppb.Replica_SUPERSEDED, why
	data, err := encodeReplica(meta, g.genesis)
	if err != nil {
		done(err)
		return
	}
	// From here on, not from the answer: a snapshot that is adopted meanwhile
	// writes the record too, behind this.
	was := g.record
	g.record = meta
	g.host.log.Submit([]wal.Update{{Group: g.localID, Meta: data}}, func(err error) {
		posted := g.call(func() {
			if err == nil && g.retired { // this is its last step: it is being removed
				err = g.failure
			}
			if err != nil {
				g.record.Version, g.record.Phase, g.record.Quarantine = was.Version, was.Phase, was.Quarantine
			}
			done(err)
		})
		if !posted { // it has had its last step
			done(fmt.Errorf("group %s: %w", g.key, ErrClosed))
		}
	})
}

// becomeSuperseded is the last step of a replica that is kept and not used.
func (g *Group) becomeSuperseded(by id.Incarnation) {
	g.log.Error("this replica was superseded: the group was rebuilt from another one; it is set aside, and kept", "by", by.String())
	g.evict(fmt.Errorf("%w as %s", ErrRebuilt, by))
	g.host.keepSuperseded(g.key)
	g.host.unlist(g)
}

// Warn reports an error to the subscriptions that hang on this node's replica of
// a group. They go on; with none, or no replica, it is dropped.
func (h *Host) Warn(key id.Group, err error) {
	g := h.replica(key)
	if g == nil {
		return
	}
	g.call(func() {
		for _, sub := range g.subs {
			sub.report(err)
		}
	})
}

// keepSuperseded notes a replica that is kept and not used.
func (h *Host) keepSuperseded(key id.Group) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Contains(h.superseded, key) {
		h.superseded = append(h.superseded, key)
	}
}

// Kept lists the groups of which this node keeps a replica that was superseded.
func (h *Host) Kept() []id.Group {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.superseded)
}
