package replica

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/wal"
)

// A replica whose append is refused for lack of disk space stalls, so that the other voters go on without it.
// But deleting data takes appends too. So it writes into the log store's reserve in three cases:
//
//   - The voters that have space are no majority. All replicas then hold back their ordinary proposals, which
//     bounds what is written. Replicas with a full disk send notices, so each member can tell this by itself.
//   - A caller on this node waits for the group. Ordinary proposals wait before they get this far (see
//     subscription.awaitSpace). The entries of other nodes come along, so the node has a budget for this case.
//   - The leader has a snapshot that is smaller than what this replica stores.

const (
	noticeInterval = time.Second
	// noticeLifetime is how long a notice, or the leader's answer to it, counts.
	noticeLifetime = 5 * noticeInterval
	// callersShare is the part of the reserve that a node spends on its callers until it has space again.
	callersShare = 6
)

// storageHealth says what a replica may do, given the state of its storage and of the other members' disks.
// The zero value is healthy. Only isQuorumFull may be called outside the step.
type storageHealth struct {
	failure          error     // why the replica has stopped permanently: a failed write, a panic or its removal
	shortage         *shortage // nil while no member's disk is full
	quorumFull       atomic.Bool
	stalled          bool
	awaitingSnapshot bool
}

// shortage is a replica's state while its disk, or that of another member, is full.
type shortage struct {
	self       id.Replica
	own        bool                     // this node's disk is full
	others     map[id.Replica]time.Time // when each has last said so of its disk
	noticeAt   time.Time
	hasCallers bool
	retryAt    time.Time // after the reserve itself has run out

	smaller      uint64 // index of the leader's snapshot that would free space here
	smallerUntil time.Time
	credit       int64 // bytes that may be appended to get to it
}

// reserve is the node's budget for callers.
type reserve interface{ borrow(bytes int64) bool }

// fail records that the replica has stopped permanently.
func (h *storageHealth) fail(err error) { h.failure = err }

func (h *storageHealth) hasFailed() bool { return h.failure != nil }

// err returns why the replica has stopped, or nil.
func (h *storageHealth) err() error { return h.failure }

// mayWrite reports whether Raft's output can be written. Otherwise Raft gets no messages, ticks or proposals.
func (h *storageHealth) mayWrite() bool { return h.failure == nil && !h.stalled }

// writeError returns nil if mayWrite, and otherwise the reason.
func (h *storageHealth) writeError() error {
	if h.failure == nil && h.stalled {
		return wal.ErrDiskFull
	}
	return h.failure
}

// mayProposeChanges reports whether ordinary proposals may be sent. Otherwise they wait for disk space.
func (h *storageHealth) mayProposeChanges() bool {
	return h.shortage == nil || !h.shortage.own && !h.isQuorumFull()
}

// mayProposeBase is mayProposeChanges for an initial state. A small one fits into the reserve.
func (h *storageHealth) mayProposeBase(size int) bool {
	return h.mayProposeChanges() || size <= maxBatchBytes
}

// isIdle reports whether the replica may quiesce.
func (h *storageHealth) isIdle() bool {
	return h.failure == nil && h.shortage == nil && !h.awaitingSnapshot
}

// isStalled reports whether appends wait for disk space. The replica then hears nothing of its group.
func (h *storageHealth) isStalled() bool { return h.stalled }

// isDiskFull reports whether this node's disk is full. The replica may still write into the reserve.
func (h *storageHealth) isDiskFull() bool { return h.shortage != nil && h.shortage.own }

// isQuorumFull reports whether the voters that have disk space are no majority.
func (h *storageHealth) isQuorumFull() bool { return h.quorumFull.Load() }

// awaitsSnapshot reports whether the snapshot that the log starts after is not usable yet.
func (h *storageHealth) awaitsSnapshot() bool { return h.awaitingSnapshot }

func (h *storageHealth) awaitSnapshot(waits bool) { h.awaitingSnapshot = waits }

// hasShortage reports whether some member's disk is full, or just was. tick, endShortage, takeNotice, assess
// and resume need that.
func (h *storageHealth) hasShortage() bool { return h.shortage != nil }

func (h *storageHealth) beginShortage(self id.Replica) *shortage {
	if h.shortage == nil {
		h.shortage = &shortage{self: self}
	}
	return h.shortage
}

// stall records that the log store has refused an append, and reports whether the disk has just become full.
func (h *storageHealth) stall(self id.Replica, now time.Time, usedReserve bool) (first bool) {
	s := h.beginShortage(self)
	if usedReserve {
		s.retryAt = now.Add(noticeInterval)
	}
	first, s.own, h.stalled = !s.own, true, true
	return first
}

// onNotice records whether another member's disk is full.
func (h *storageHealth) onNotice(self, from id.Replica, full bool, now time.Time) {
	if s := h.beginShortage(self); full {
		lazymap.Put(&s.others, from, now)
	} else {
		delete(s.others, from)
	}
}

// tick forgets old notices, and records whether this node's disk is full. If that has changed, the caller sends notices.
func (h *storageHealth) tick(now time.Time, full bool) (changed bool) {
	s := h.shortage
	maps.DeleteFunc(s.others, func(_ id.Replica, at time.Time) bool { return now.Sub(at) >= noticeLifetime })
	if changed = full != s.own; changed {
		s.own, s.noticeAt = full, now
	}
	return changed
}

// endShortage ends the shortage if all disks have space and no append waits, and reports whether it did.
func (h *storageHealth) endShortage() bool {
	if h.shortage.own || len(h.shortage.others) > 0 || h.stalled {
		return false
	}
	h.shortage = nil
	h.quorumFull.Store(false)
	return true
}

// takeNotice reports whether the caller has to repeat that this node's disk is full.
func (h *storageHealth) takeNotice(now time.Time) (due bool) {
	s := h.shortage
	if due = s.own && now.Sub(s.noticeAt) >= noticeInterval; due {
		s.noticeAt = now
	}
	return due
}

// assess records the reasons to use the reserve: a full quorum, and callers on this node.
func (h *storageHealth) assess(st *grouplog.State, live func() []api.Node, hasCallers bool) {
	s := h.shortage
	h.quorumFull.Store(s.lacksMajority(st.Conf.GetVoters(), st.Members, live) || s.lacksMajority(st.Conf.GetVotersOutgoing(), st.Members, live))
	s.hasCallers = hasCallers
}

// resume ends a stall if the disk has space again, or the reserve takes all appends. held is the index of the
// replica's snapshot. The log store must have none of the appends.
func (h *storageHealth) resume(appends []*pendingAppend, now time.Time, held uint64, budget reserve) bool {
	s := h.shortage
	switch unfunded := func(a *pendingAppend) bool { return !h.fund(a, now, held, budget) }; {
	case !h.stalled:
		return false
	case !s.own:
	case !h.isQuorumFull() && !s.hasCallers && !s.seeksSmaller(now, held), now.Before(s.retryAt), slices.ContainsFunc(appends, unfunded):
		return false
	}
	h.stalled = false
	return true
}

// fund lets an append use the reserve if there is a reason and a budget, and reports whether it can be written.
// It needs isDiskFull, and the log store must not have the append.
func (h *storageHealth) fund(a *pendingAppend, now time.Time, held uint64, budget reserve) bool {
	switch s, u := h.shortage, &a.updates[0]; {
	case u.UseReserve:
	case len(u.Entries) == 0 || h.isQuorumFull():
		u.UseReserve = true
	case s.seeksSmaller(now, held) && a.size <= s.credit:
		u.UseReserve, s.credit = true, s.credit-a.size
	case s.hasCallers:
		u.UseReserve = budget.borrow(a.size)
	}
	return a.updates[0].UseReserve
}

// seekSmaller allows credit bytes of the reserve for reaching the leader's snapshot at an index. It needs isDiskFull.
func (h *storageHealth) seekSmaller(index uint64, credit int64, now time.Time) {
	h.shortage.smaller, h.shortage.credit = index, credit
	h.keepSeeking(index, now)
}

// keepSeeking prolongs seekSmaller without new credit, and reports whether that was for this snapshot.
func (h *storageHealth) keepSeeking(index uint64, now time.Time) bool {
	if h.shortage.smaller != index {
		return false
	}
	h.shortage.smallerUntil = now.Add(noticeLifetime)
	return true
}

// goesOnWithout reports whether the group goes on without the member on a node, whose disk is full.
func (h *storageHealth) goesOnWithout(st *grouplog.State, node id.Node) bool {
	return h.shortage != nil && !h.isQuorumFull() && h.shortage.isFullOn(st, node)
}

// withoutFull marks the nodes whose full disks stop the group, so that placement moves their votes.
func (h *storageHealth) withoutFull(st *grouplog.State, nodes []api.Node) []api.Node {
	if h.shortage == nil || !h.isQuorumFull() {
		return nodes
	}
	return withoutVotes(nodes, func(node id.Node) bool { return h.shortage.isFullOn(st, node) })
}

func (s *shortage) isFullOn(st *grouplog.State, node id.Node) bool {
	r, member := st.ReplicaOn(node)
	return member && s.isFull(r)
}

// isFull reports whether a member's disk is known to be full.
func (s *shortage) isFull(r id.Replica) bool {
	_, full := s.others[r]
	return full || r == s.self && s.own
}

// lacksMajority reports whether some voters' disks are full, and the other live voters are no majority.
func (s *shortage) lacksMajority(voters []uint64, members map[id.Replica]id.Node, live func() []api.Node) bool {
	isFull := func(r uint64) bool { return s.isFull(id.Replica(r)) }
	isHealthy := func(r uint64) bool { return !isFull(r) && isLive(members[id.Replica(r)], live()) }
	return slices.ContainsFunc(voters, isFull) && !majority.Among(voters, isHealthy)
}

func (s *shortage) seeksSmaller(now time.Time, held uint64) bool {
	return held < s.smaller && now.Before(s.smallerUntil)
}
