package raftgroup

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/wal"
)

// stoppedInterval is how often a host asks what became of replicas that have
// stopped: their groups replace them after Config.ReplaceAfter.
const stoppedInterval = 30 * time.Second

// tickStopped asks, now and then, for the replicas that have stopped: one that was
// replaced is in the way of another on this node. And it looks after the
// subscriptions that wait for a replica.
func (h *Host) tickStopped() {
	now := h.cfg.Clock.Now()
	if h.askedStopped.IsZero() {
		h.askedStopped = now
	}
	if now.Sub(h.askedStopped) >= stoppedInterval {
		h.askedStopped = now
		h.askForStopped()
		h.serveWaiting()
	}
}

// serveWaiting has subscriptions that wait for a replica look again whether they can
// hope for one, and one got for those for which nobody else does: whoever took a
// replica away looks who waits at that moment, and may fail before it has.
func (h *Host) serveWaiting() {
	gone := h.logHasFailed()
	if gone {
		h.dismissWaiting()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, waiting := range h.waiting {
		for _, s := range waiting {
			s.notify()
		}
	}
	for _, structure := range h.allAwaitedLocked() {
		if !gone && h.joinableLocked(structure) == nil {
			h.beginJoinLocked(structure, id.Node{}, joinState{wanted: true})
		}
	}
}

// dismissWaiting ends the subscriptions that wait for a replica, on a node that can have none any more. Nothing
// would report their proposals; and with a full window, nothing would see that they are unsubscribed.
func (h *Host) dismissWaiting() {
	for _, s := range h.waitingWhere(func(s *Subscription) bool { return !s.cfg.Passive }) {
		s.dismiss(fmt.Errorf("structure %s: %w: %w", s.cfg.Structure, ErrGroupFailed, h.log.Failure()), s.owed.Load())
	}
}

// waitingWhere lists some of the subscriptions that wait for a replica.
func (h *Host) waitingWhere(is func(*Subscription) bool) (some []*Subscription) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, waiting := range h.waiting {
		for _, s := range waiting {
			if is(s) {
				some = append(some, s)
			}
		}
	}
	return some
}

// logHasFailed reports whether the log store has failed for good.
func (h *Host) logHasFailed() bool { return errors.Is(h.log.Failure(), wal.ErrFailed) }

// tickFailedLog stops all replicas when the log store has failed. Those that
// write hear of it by themselves; one that rests would not, and its group would
// keep a voter that can acknowledge nothing. From then on the host answers no
// pings, so that the others wake the groups that rely on it.
func (h *Host) tickFailedLog() {
	if h.logFailed || !h.logHasFailed() {
		return
	}
	h.logFailed = true
	h.mu.Lock()
	groups := h.replicasLocked()
	h.mu.Unlock()
	err := fmt.Errorf("%w: %w", ErrGroupFailed, h.log.Failure())
	for _, g := range groups {
		g.call(func() {
			if g.rn != nil {
				g.fail(err)
			}
		})
	}
}

// askForStopped asks for the replicas whose own steps do not: they have
// stopped, or cannot start again yet, or wait for their snapshot.
func (h *Host) askForStopped() {
	for _, g := range h.replicas() {
		if st := g.Status(); st.Failed || st.Role == RoleAwaitingSnapshot {
			members := nodesOf(st.Voters)
			for _, n := range nodesOf(g.genesis.Members) {
				if !slices.Contains(members, n) {
					members = append(members, n)
				}
			}
			h.askStanding(g, g.named(g.self), dispute{}, members)
		}
	}
	for _, g := range h.restarting() {
		h.askStanding(g, g.named(g.self), dispute{}, nodesOf(g.genesis.Members))
	}
}
