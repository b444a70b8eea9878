package raftgroup

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// NotCurrent takes a group that has ended, or was superseded, out of the way
// of what asks for its structure. Its replica stays until it is removed.
func (reg *registry) NotCurrent(g *replica.Replica) {
	h := reg.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if reg.current[g.Key().Structure] == g {
		delete(reg.current, g.Key().Structure)
		delete(h.subscribers.broken, g.Key().Structure)
		delete(h.subscribers.databases, g.Key().Structure)
	}
	lazymap.Put(&reg.unpublished, g.Key(), true)
}

// hasEnded reports whether a replica here knows that its structure was deleted.
func (reg *registry) hasEnded(s id.Structure) bool {
	reg.host.mu.Lock()
	defer reg.host.mu.Unlock()
	for key, g := range reg.groups {
		if key.Structure == s && g.Status().Deleted {
			return true
		}
	}
	return false
}

// RemoveEnded removes this node's replica of a group that has ended: its log and
// its snapshots. The caller has made sure, by the group's own log or by the
// catalog, that it has, and that the others can learn it without this replica.
// Subscriptions that still hang on it end with ErrDeleted: what they have not
// delivered yet is lost for them. Doing it again changes nothing.
func (h *Host) RemoveEnded(ctx context.Context, key id.Group) error {
	g := h.registry.replica(key)
	if g == nil {
		return h.removeSetAside(key)
	}
	_, err := h.offline.remove(g, replica.Retire{Ctx: ctx, Evict: api.ErrDeleted})
	if err != nil {
		return fmt.Errorf("group %s: %w", key, err)
	}
	return nil
}

// PassOver has the replica of a structure here serve no new subscription if ended says, of
// its birth, that it was deleted: a node that was away has not heard of that yet. The replica
// stays until it is removed, for the subscriptions that it has.
func (h *Host) PassOver(s id.Structure, ended func(birth uint64) bool) {
	if g, here := h.registry.currentOf(s); here && ended(g.Key().Incarnation.Birth) {
		h.registry.NotCurrent(g)
	}
}

// Waiting lists the structures of which this node is to get a replica and has
// none: subscriptions wait for one, or it is being made.
func (h *Host) Waiting() []id.Structure {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := slices.Collect(maps.Keys(h.subscribers.waiting))
	for s := range h.joins.joining {
		if _, listed := h.subscribers.waiting[s]; !listed && h.registry.current[s] == nil {
			out = append(out, s)
		}
	}
	slices.SortFunc(out, func(a, b id.Structure) int { return slices.Compare(a[:], b[:]) })
	return out
}

// GiveUp calls deleted, which asks the catalog. If that says so, it ends what waits for a replica of the
// structure: a join, and subscriptions, with ErrDeleted. Those that have begun since it was
// called may be of a new life, and stay.
func (h *Host) GiveUp(s id.Structure, deleted func() bool) {
	h.mu.Lock()
	asked := h.subscribers.subCount
	h.mu.Unlock()
	if !deleted() {
		return
	}
	var ended []*replica.Session
	h.mu.Lock()
	h.subscribers.takeWaitingLocked(s, func(sub *replica.Session) bool {
		if h.subscribers.subs[sub] >= asked {
			return false
		}
		ended = append(ended, sub)
		return true
	})
	if j := h.joins.joining[s]; j != nil && len(h.subscribers.waiting[s]) == 0 {
		j.gone = true
	}
	h.mu.Unlock()
	for _, sub := range ended {
		sub.Dismiss(fmt.Errorf("structure %s: %w", s, api.ErrDeleted), 0)
	}
}
