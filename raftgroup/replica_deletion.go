package raftgroup

import (
	"context"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
)

// notCurrent takes a group that has ended, or was superseded, out of the way
// of what asks for its structure. Its replica stays until it is removed.
func (h *Host) notCurrent(g *Group) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current[g.key.Structure] == g {
		delete(h.current, g.key.Structure)
		delete(h.broken, g.key.Structure)
	}
	h.publishDue = true
}

// hasEnded reports whether a replica here knows that its structure was deleted.
func (h *Host) hasEnded(s id.Structure) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, g := range h.groups {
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
	g := h.replica(key)
	if g == nil {
		return h.removeSetAside(key)
	}
	_, err := h.remove(ctx, g, func() bool {
		g.evict(ErrDeleted)
		return false
	})
	if err != nil {
		return fmt.Errorf("group %s: %w", key, err)
	}
	return nil
}

// PassOver has the replica of a structure here serve no new subscription if ended says, of
// its birth, that it was deleted: a node that was away has not heard of that yet. The replica
// stays until it is removed, for the subscriptions that it has.
func (h *Host) PassOver(s id.Structure, ended func(birth uint64) bool) {
	if g, here := h.Group(s); here && ended(g.key.Incarnation.Birth) {
		h.notCurrent(g)
	}
}

// Waiting lists the structures of which this node is to get a replica and has
// none: subscriptions wait for one, or it is being made.
func (h *Host) Waiting() []id.Structure {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []id.Structure
	for s := range h.waiting {
		out = append(out, s)
	}
	for s := range h.joining {
		if _, listed := h.waiting[s]; !listed && h.current[s] == nil {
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
	asked := h.subCount
	h.mu.Unlock()
	if !deleted() {
		return
	}
	var ended []*Subscription
	h.mu.Lock()
	h.waiting[s] = slices.DeleteFunc(h.waiting[s], func(sub *Subscription) bool {
		if h.subs[sub] >= asked {
			return false
		}
		ended = append(ended, sub)
		return true
	})
	if len(h.waiting[s]) == 0 {
		delete(h.waiting, s)
		if j := h.joining[s]; j != nil {
			j.gone = true
		}
	}
	h.mu.Unlock()
	for _, sub := range ended {
		sub.dismiss(fmt.Errorf("structure %s: %w", s, ErrDeleted), 0)
	}
}

// onDeleted reacts to the end of the structure itself: what was committed is
// delivered, and then its subscriptions end. The replica stays until its node
// has made sure that the others know (Host.RemoveEnded).
func (g *Group) onDeleted() {
	g.log.Info("data structure deleted", "index", g.state.Index)
	for _, sub := range g.subs {
		g.dismiss(sub, ErrDeleted)
	}
	g.statusDirty = true
	g.host.notCurrent(g)
}
