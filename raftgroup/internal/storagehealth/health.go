// Package storagehealth decides what a replica may do after a failure, or while a member's disk is full.
//
// A replica whose append is refused for lack of disk space stalls, so that the other voters go on without it.
// But deleting data takes appends too. So it writes into the log store's reserve in three cases:
//
//   - The voters that have space are no majority. All replicas then hold back their ordinary proposals, which
//     bounds what is written. Replicas with a full disk send notices, so each member can tell this by itself.
//     A replica that has stalled earlier may lack far more than the reserve holds, so its catch-up has a budget,
//     unless the group needs it for a majority.
//   - A caller on this node waits for the group. Ordinary proposals wait before they get this far (see
//     subscription.awaitSpace). The entries of other nodes come along, so the node has a budget for this case.
//   - The leader has a snapshot that is smaller than what this replica stores.
package storagehealth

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

const (
	noticeInterval = time.Second
	// noticeLifetime is how long a notice, or the leader's answer to it, counts.
	noticeLifetime = 5 * noticeInterval
)

// State says what a replica may do, given the state of its storage and of the other members' disks.
// The zero value is healthy. Only IsQuorumFull may be called outside the step.
type State struct {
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
	isNeeded   bool      // the group may commit nothing until this replica has caught up
	retryAt    time.Time // after the reserve itself has run out

	smaller      uint64 // index of the leader's snapshot that would free space here
	smallerUntil time.Time
	credit       int64 // bytes that may be appended to get to it
}

// budgetShare is the part of the reserve that a node spends on each purpose of its Budget.
const budgetShare = 6

// Budget counts what a node's replicas have taken from the reserve since its disk has filled. It is safe for concurrent use.
type Budget struct{ callers, catchUp atomic.Int64 }

// Reset follows the return of disk space.
func (b *Budget) Reset() {
	b.callers.Store(0)
	b.catchUp.Store(0)
}

// Funds are a node's Budget, and the size of its reserve.
type Funds struct {
	*Budget
	Reserve uint64
}

// borrow takes bytes for a purpose, unless its share is used up.
func (f Funds) borrow(spent *atomic.Int64, bytes int64) bool {
	if spent.Load()+bytes > int64(f.Reserve/budgetShare) {
		return false
	}
	spent.Add(bytes)
	return true
}

// Fail records that the replica has stopped permanently.
func (h *State) Fail(err error) { h.failure = err }

// HasFailed reports whether the replica has stopped permanently.
func (h *State) HasFailed() bool { return h.failure != nil }

// Err returns why the replica has stopped, or nil.
func (h *State) Err() error { return h.failure }

// MayWrite reports whether Raft's output can be written. Otherwise Raft gets no messages, ticks or proposals.
func (h *State) MayWrite() bool { return h.failure == nil && !h.stalled }

// WriteError returns nil if MayWrite, and otherwise the reason.
func (h *State) WriteError() error {
	if h.failure == nil && h.stalled {
		return wal.ErrDiskFull
	}
	return h.failure
}

// MayProposeChanges reports whether ordinary proposals may be sent. Otherwise they wait for disk space.
func (h *State) MayProposeChanges() bool {
	return h.shortage == nil || !h.shortage.own && !h.IsQuorumFull()
}

// MayProposeBase is MayProposeChanges for an initial state. One of a batch's size fits into the reserve.
func (h *State) MayProposeBase(size, maxBatchBytes int) bool {
	return h.MayProposeChanges() || size <= maxBatchBytes
}

// IsIdle reports whether the replica may quiesce.
func (h *State) IsIdle() bool {
	return h.failure == nil && h.shortage == nil && !h.awaitingSnapshot
}

// IsStalled reports whether appends wait for disk space. The replica then hears nothing of its group.
func (h *State) IsStalled() bool { return h.stalled }

// IsDiskFull reports whether this node's disk is full. The replica may still write into the reserve.
func (h *State) IsDiskFull() bool { return h.shortage != nil && h.shortage.own }

// IsQuorumFull reports whether the voters that have disk space are no majority.
func (h *State) IsQuorumFull() bool { return h.quorumFull.Load() }

// AwaitsSnapshot reports whether the snapshot that the log starts after is not usable yet.
func (h *State) AwaitsSnapshot() bool { return h.awaitingSnapshot }

// AwaitSnapshot sets what AwaitsSnapshot reports.
func (h *State) AwaitSnapshot(waits bool) { h.awaitingSnapshot = waits }

// HasShortage reports whether some member's disk is full, or just was. Tick, EndShortage, TakeNotice, Assess
// and Resume need that.
func (h *State) HasShortage() bool { return h.shortage != nil }

func (h *State) beginShortage(self id.Replica) *shortage {
	if h.shortage == nil {
		h.shortage = &shortage{self: self}
	}
	return h.shortage
}

// ExpectShortage begins a shortage although no append was refused. The next Tick says whether this node's disk is full.
func (h *State) ExpectShortage(self id.Replica) { h.beginShortage(self) }

// Stall records that the log store has refused an append, and reports whether the disk has just become full.
func (h *State) Stall(self id.Replica, now time.Time, usedReserve bool) (first bool) {
	s := h.beginShortage(self)
	if usedReserve {
		s.retryAt = now.Add(noticeInterval)
	}
	first, s.own, h.stalled = !s.own, true, true
	return first
}

// OnNotice records whether another member's disk is full.
func (h *State) OnNotice(self, from id.Replica, full bool, now time.Time) {
	if s := h.beginShortage(self); full {
		lazymap.Put(&s.others, from, now)
	} else {
		delete(s.others, from)
	}
}

// Tick forgets old notices, and records whether this node's disk is full. If that has changed, the caller sends notices.
func (h *State) Tick(now time.Time, full bool) (changed bool) {
	s := h.shortage
	maps.DeleteFunc(s.others, func(_ id.Replica, at time.Time) bool { return now.Sub(at) >= noticeLifetime })
	if changed = full != s.own; changed {
		s.own, s.noticeAt = full, now
	}
	return changed
}

// EndShortage ends the shortage if all disks have space and no append waits, and reports whether it did.
func (h *State) EndShortage() bool {
	if h.shortage.own || len(h.shortage.others) > 0 || h.stalled {
		return false
	}
	h.shortage = nil
	h.quorumFull.Store(false)
	return true
}

// TakeNotice reports whether the caller has to repeat that this node's disk is full.
func (h *State) TakeNotice(now time.Time) (due bool) {
	s := h.shortage
	if due = s.own && now.Sub(s.noticeAt) >= noticeInterval; due {
		s.noticeAt = now
	}
	return due
}

// Assess records the reasons to use the reserve: a full quorum, and callers on this node. The catalog's log is short,
// and every deletion needs it, so its catch-up has no budget.
func (h *State) Assess(st *grouplog.State, live func() []api.Node, hasCallers, isCatalog bool) {
	s := h.shortage
	h.quorumFull.Store(s.lacksMajority(st.Conf.GetVoters(), st.Members, live) || s.lacksMajority(st.Conf.GetVotersOutgoing(), st.Members, live))
	s.hasCallers = hasCallers
	s.isNeeded = h.IsQuorumFull() && (isCatalog || s.standsInForAVoter(st, live()))
}

// Resume ends a stall if the disk has space again, or the reserve takes all appends. held is the index of the
// replica's snapshot. fundAll reports whether Fund accepts every pending append.
func (h *State) Resume(now time.Time, held uint64, fundAll func() bool) bool {
	s := h.shortage
	hasReason := h.IsQuorumFull() || s.hasCallers || s.seeksSmaller(now, held)
	switch {
	case !h.stalled:
		return false
	case !s.own:
	case !hasReason, now.Before(s.retryAt), !fundAll():
		return false
	}
	h.stalled = false
	return true
}

// Fund lets an append use the reserve if there is a reason and a budget, and reports whether it can be written.
// It needs IsDiskFull, and the log store must not have the append.
func (h *State) Fund(u *wal.Update, size int64, now time.Time, held uint64, funds Funds) bool {
	switch s := h.shortage; {
	case u.UseReserve:
	case len(u.Entries) == 0, s.isNeeded:
		u.UseReserve = true
	case h.IsQuorumFull() && (!isCatchUp(u) || funds.borrow(&funds.catchUp, size)):
		u.UseReserve = true
	case s.seeksSmaller(now, held) && size <= s.credit:
		u.UseReserve, s.credit = true, s.credit-size
	case s.hasCallers:
		u.UseReserve = funds.borrow(&funds.callers, size)
	}
	return u.UseReserve
}

// isCatchUp reports whether the group has committed an update's entries without this replica.
func isCatchUp(u *wal.Update) bool {
	return u.HardState.GetCommit() >= u.Entries[len(u.Entries)-1].GetIndex()
}

// SeekSmaller allows credit bytes of the reserve for reaching the leader's snapshot at an index. It needs IsDiskFull.
func (h *State) SeekSmaller(index uint64, credit int64, now time.Time) {
	h.shortage.smaller, h.shortage.credit = index, credit
	h.KeepSeeking(index, now)
}

// KeepSeeking prolongs SeekSmaller without new credit, and reports whether that was for this snapshot.
func (h *State) KeepSeeking(index uint64, now time.Time) bool {
	if h.shortage.smaller != index {
		return false
	}
	h.shortage.smallerUntil = now.Add(noticeLifetime)
	return true
}

// GoesOnWithout reports whether the group goes on without the member on a node, whose disk is full.
func (h *State) GoesOnWithout(st *grouplog.State, node id.Node) bool {
	return h.shortage != nil && !h.IsQuorumFull() && h.shortage.isFullOn(st, node)
}

// IsStoppedBy reports whether the full disk of the member on a node is among those that stop the group.
func (h *State) IsStoppedBy(st *grouplog.State, node id.Node) bool {
	return h.shortage != nil && h.IsQuorumFull() && h.shortage.isFullOn(st, node)
}

// TakeRetry reports whether a stalled replica may try the reserve again, and then starts the next wait.
func (h *State) TakeRetry(now time.Time) (due bool) {
	if due = !now.Before(h.shortage.retryAt); due {
		h.shortage.retryAt = now.Add(noticeInterval)
	}
	return due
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
	isHealthy := func(r uint64) bool {
		return !isFull(r) && slices.ContainsFunc(live(), func(n api.Node) bool { return n.ID == members[id.Replica(r)] })
	}
	return slices.ContainsFunc(voters, isFull) && !majority.Among(voters, isHealthy)
}

// standsInForAVoter reports whether this replica votes, and another voter is down. Otherwise the majority that has
// committed without this replica can go on without it.
func (s *shortage) standsInForAVoter(st *grouplog.State, live []api.Node) bool {
	isDown := func(r uint64) bool {
		return !slices.ContainsFunc(live, func(n api.Node) bool { return n.ID == st.Members[id.Replica(r)] })
	}
	voters := slices.Concat(st.Conf.GetVoters(), st.Conf.GetVotersOutgoing())
	return slices.Contains(voters, uint64(s.self)) && slices.ContainsFunc(voters, isDown)
}

func (s *shortage) seeksSmaller(now time.Time, held uint64) bool {
	return held < s.smaller && now.Before(s.smallerUntil)
}
