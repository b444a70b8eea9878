package replica

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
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

// shortage is a replica's state while its disk, or that of another member, is full.
type shortage struct {
	own        bool                     // this node's disk is full
	others     map[id.Replica]time.Time // when each has last said so of its disk
	noticeAt   time.Time
	hasCallers bool
	retryAt    time.Time // after the reserve itself has run out

	smaller      uint64 // index of the leader's snapshot that would free space here
	smallerUntil time.Time
	credit       int64 // bytes that may be appended to get to it
}

// shortageOf returns the replica's shortage, and creates it at first use.
func shortageOf(g *Replica) *shortage {
	if g.shortage == nil {
		g.shortage = new(shortage)
	}
	return g.shortage
}

// isOwn reports whether this node's disk is full. s may be nil.
func (s *shortage) isOwn() bool { return s != nil && s.own }

// onRefused records that the log store has refused an append, and reports whether the disk has just become full.
func (s *shortage) onRefused(g *Replica, a *pendingAppend) (first bool) {
	if a.updates[0].UseReserve {
		s.retryAt = g.now.Add(noticeInterval)
	}
	first, s.own = !s.own, true
	g.host.DiskFull.Store(true)
	return first
}

// step follows the disks, and resumes a stalled replica that may use the reserve.
func (s *shortage) step(g *Replica, ticked bool) {
	if ticked {
		s.tick(g)
	}
	if !s.own && len(s.others) == 0 && !g.diskFull {
		g.shortage = nil
		g.quorumFull.Store(false)
		return
	}
	if s.own && g.now.Sub(s.noticeAt) >= noticeInterval {
		s.notify(g)
	}
	conf := g.state.Conf
	g.quorumFull.Store(s.lacksMajority(g, conf.GetVoters()) || s.lacksMajority(g, conf.GetVotersOutgoing()))
	s.hasCallers = s.own && slices.ContainsFunc(g.sessions.subs, (*Session).hasCaller)
	if !g.diskFull || g.disk.unanswered > 0 {
		return
	}
	if !s.own || s.needsReserve(g) && !g.now.Before(s.retryAt) && s.fundAll(g) {
		g.diskFull, g.statusDirty = false, true
		g.disk.submitAppends(g)
	}
}

// tick looks at the disk, and forgets old notices.
func (s *shortage) tick(g *Replica) {
	maps.DeleteFunc(s.others, func(_ id.Replica, at time.Time) bool { return g.now.Sub(at) >= noticeLifetime })
	full := (s.own || g.host.DiskFull.Load()) && errors.Is(g.host.Log.Health(), wal.ErrDiskFull)
	if full == s.own {
		return
	}
	s.own, g.statusDirty = full, true
	s.notify(g)
	if !full {
		g.log.Info("disk has room again: this replica goes on")
	}
}

// notify tells the other members whether this node's disk is full.
func (s *shortage) notify(g *Replica) {
	s.noticeAt = g.now
	for _, r := range g.memberReplicas() {
		node := g.state.Members[r]
		if level, _ := g.host.LevelOf(node); r != g.self && level >= grouplog.Level2 {
			g.tell(r, node, wire.EncodeDiskNotice(s.own))
		}
	}
}

// isFull reports whether a member's disk is known to be full.
func (s *shortage) isFull(g *Replica, r id.Replica) bool {
	_, full := s.others[r]
	return full || r == g.self && s.own
}

// hasStalled reports whether the group goes on without the member on a node, whose disk is full. s may be nil.
func (s *shortage) hasStalled(g *Replica, node id.Node) bool {
	if s == nil || g.quorumFull.Load() {
		return false
	}
	r, member := g.state.ReplicaOn(node)
	return member && s.isFull(g, r)
}

// lacksMajority reports whether some voters' disks are full, and the other live voters are no majority.
func (s *shortage) lacksMajority(g *Replica, voters []uint64) bool {
	full, healthy := 0, 0
	for _, voter := range voters {
		node := g.state.Members[id.Replica(voter)]
		switch {
		case s.isFull(g, id.Replica(voter)):
			full++
		case slices.ContainsFunc(g.host.LiveNodes(), func(n api.Node) bool { return n.ID == node }):
			healthy++
		}
	}
	return full > 0 && healthy <= len(voters)/2
}

// hasCaller reports whether a call waits for a proposal or for the session.
func (s *Session) hasCaller() bool {
	return s.prop.HasWaiter() || s.prop.Session == 0 && !s.finished && s.Config().Machine != nil
}

// holdsBack reports whether a subscription's proposals wait for disk space. Those ahead of a caller's have to
// go, because they keep their order. The catalog's are small, and deleting a structure needs them.
func (s *shortage) holdsBack(g *Replica, sub *Session) bool {
	return s != nil && (s.own || g.quorumFull.Load()) && !g.IsInternal() && !sub.prop.HasWaiter()
}

// holdsBackBase reports whether a subscription's initial state is too large for the reserve.
func (s *shortage) holdsBackBase(g *Replica, sub *Session) bool {
	return s != nil && (s.own || g.quorumFull.Load()) && len(sub.base) > maxBatchBytes
}

func (s *shortage) seeksSmaller(g *Replica) bool {
	return g.snaps.held.Index < s.smaller && g.now.Before(s.smallerUntil)
}

func (s *shortage) needsReserve(g *Replica) bool {
	return g.quorumFull.Load() || s.hasCallers || s.seeksSmaller(g)
}

// fund lets an append use the reserve if there is a reason and a budget, and reports whether it can be written.
// The log store must not have the append.
func (s *shortage) fund(g *Replica, a *pendingAppend) bool {
	switch u := &a.updates[0]; {
	case u.UseReserve:
	case len(u.Entries) == 0 || g.quorumFull.Load():
		u.UseReserve = true
	case s.seeksSmaller(g) && a.size <= s.credit:
		u.UseReserve, s.credit = true, s.credit-a.size
	case s.hasCallers:
		u.UseReserve = g.host.borrow(a.size)
	}
	return a.updates[0].UseReserve
}

func (s *shortage) fundAll(g *Replica) bool {
	return !slices.ContainsFunc(g.disk.appends, func(a *pendingAppend) bool { return !s.fund(g, a) })
}

// withoutFull marks the nodes whose full disks stop the group, so that placement moves their votes.
func (s *shortage) withoutFull(g *Replica, nodes []api.Node) []api.Node {
	if s == nil || !g.quorumFull.Load() {
		return nodes
	}
	nodes = slices.Clone(nodes)
	for i, n := range nodes {
		if r, member := g.state.ReplicaOn(n.ID); member && s.isFull(g, r) {
			nodes[i].NonVoting = true
		}
	}
	return nodes
}

// diskNotice says whether another member's disk is full.
type diskNotice struct {
	from id.Replica
	full bool
}

func (n diskNotice) handle(g *Replica) {
	if g.rn == nil || g.failure != nil || !grouplog.InConf(g.state.Conf, uint64(n.from)) {
		return
	}
	s := shortageOf(g)
	if !n.full {
		delete(s.others, n.from)
		return
	}
	lazymap.Put(&s.others, n.from, g.now)
	// Until its own log is trimmed, Raft would send that instead of the snapshot.
	if held := g.snaps.held; g.isLeader() && held.Index > 0 && g.store.trim != trimDue {
		g.tell(n.from, g.state.Members[n.from], wire.EncodeSnapshotHint(wire.SnapshotHint{Index: held.Index, Size: held.Size}))
	}
}

// snapshotHint is the leader's answer to a diskNotice.
type snapshotHint wire.SnapshotHint

func (h snapshotHint) handle(g *Replica) {
	s := g.shortage
	if !s.isOwn() || g.failure != nil || h.Index <= g.snaps.held.Index {
		return
	}
	if h.Index != s.smaller {
		if !g.storesMoreThan(h.Size) || !g.host.Snapshots.Fits(h.Size) {
			return
		}
		// What Raft has accepted already, the log that the leader keeps, and the entries that announce the snapshot.
		s.smaller, s.credit = h.Index, g.unwritten.Load()+2*int64(g.tailBytes(h.Size))
	}
	s.smallerUntil = g.now.Add(noticeLifetime)
}

// watchDisk publishes whether the disk was full when the log store last looked.
func (h *Runtime) watchDisk() {
	if log, ok := h.Log.(spaceLog); ok {
		full := errors.Is(log.LastHealth(), wal.ErrDiskFull)
		if h.DiskFull.Store(full); !full {
			h.borrowed.Store(0)
		}
	}
}

// borrow takes bytes from the node's budget for callers, unless that is used up.
func (h *Runtime) borrow(n int64) bool {
	log, ok := h.Log.(spaceLog)
	if !ok || h.borrowed.Load()+n > int64(log.Reserve()/callersShare) {
		return false
	}
	h.borrowed.Add(n)
	return true
}

// spaceLog is an optional part of api.LogStore.
type spaceLog interface {
	LastHealth() error
	Reserve() uint64
	TailStart(group, last, maxBytes uint64) (uint64, error)
}

var _ spaceLog = (*wal.Log)(nil)
