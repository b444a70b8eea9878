package replica

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/retention"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/wal"
)

// Regular snapshots are paid for by later writes. Reclaiming needs none, and has two parts:
//
//   - A subscriber's replica requests a snapshot when the last one and the log after it are much larger than the state,
//     or when a small state lies behind a long log.
//   - Every replica trims what it keeps beside its snapshot: the previous one, and the log before it.
//
// Both follow from what is stored, so a process that starts takes them up at once. A group quiesces after them.

const (
	// settleTime is how long a group has had no commit when it reclaims, and busyWait how long a busy one waits.
	settleTime = time.Second
	busyWait   = 10 * time.Second
	// turnTime separates the requests of different nodes, so that one is usually enough.
	turnTime = 500 * time.Millisecond
	maxTurns = 4
	// snapshotShare is the part of Options.SnapshotBytes that is left alone, if that exceeds Config.ReclaimBytes.
	snapshotShare = 64
	// postponeRoom times a snapshot's size must be free to postpone it.
	postponeRoom = 4
)

// trimState says whether a replica may keep too much beside its snapshot.
type trimState uint8

const (
	trimDue     trimState = iota
	trimBlocked           // somebody still reads the log
	trimDone
)

// reclaimer holds the timers of reclaiming.
type reclaimer struct {
	commits     uint64
	committedAt time.Time // when commits last changed
	wantedSince time.Time // of a snapshot
	trimAt      time.Time
}

// reclaimRequest is the last snapshot that was requested for a subscription, and the state then.
type reclaimRequest struct {
	at             time.Time
	index, commits uint64
	size           int64
}

func (r *reclaimer) step(g *Replica, ticked bool) {
	if g.host.ReclaimBytes < 0 || g.health.HasFailed() || g.catchingUp || g.state.Deleted {
		return
	}
	if g.health.IsStalled() && g.disk.nextCompaction() >= 0 {
		return // a stalled replica trims too, but one compaction at a time: see compactAhead
	}
	if ticked && r.commits != g.state.Commits {
		r.commits, r.committedAt = g.state.Commits, g.now
	}
	if r.isTrimDue(g, ticked) {
		r.trim(g)
	}
	if g.health.MayWrite() && (ticked || r.commits == g.state.Commits) { // in a busy group, only with ticks
		r.requestSnapshot(g)
	}
}

func (r *reclaimer) isTrimDue(g *Replica, ticked bool) bool {
	settled := g.store.trim == trimDue && ticked && g.now.Sub(r.committedAt) >= settleTime
	return g.store.trim != trimDone && (settled || !g.now.Before(r.trimAt))
}

// isPending reports whether there is something to do before the group quiesces.
func (r *reclaimer) isPending(g *Replica) bool {
	return g.host.ReclaimBytes >= 0 && g.store.trim == trimDue || slices.ContainsFunc(g.sessions.subs, func(s *Session) bool { return s.wantsSnapshot(g) })
}

// slack is how many dead bytes are not worth reclaiming.
func slack(cfg *hostenv.Config, st *grouplog.State) int64 {
	return max(cfg.ReclaimBytes, int64(st.Options.SnapshotBytes/snapshotShare))
}

// stateSize estimates the next snapshot. Without the state machine's help it is taken to be like the last one.
func (s *Session) stateSize(g *Replica) (size int64, known bool) {
	size, index, sized := s.port.StateSize()
	if !sized {
		return g.state.Announced.Ref.Size, true
	}
	// A machine that is still loading is smaller than the state.
	return size, index > 0 && index >= g.state.Announced.Ref.Index && (index >= g.state.Index || index >= g.rn.startCommit && g.tail.Since(index) <= 2*retention.TailStep)
}

// wantsSnapshot reports whether this subscription can produce a snapshot that frees enough space, or spares
// new subscribers a long replay.
func (s *Session) wantsSnapshot(g *Replica) bool {
	st, stored := g.state, g.state.StoredBytes()
	if g.host.ReclaimBytes < 0 || stored < slack(&g.host.Config, g.state) && !st.IsReplayCostly(0) || s.prop.Session == 0 || s.finished || !s.started ||
		s.port.FailedMake() == subscription.NeverMakes || st.Digests.IsOutvoted(s.prop.Session) {
		return false
	}
	size, known := s.stateSize(g)
	full, newest, worth := g.host.DiskFull.Load(), st.Announced.Ref.Index, size/2
	if full {
		worth = size / 16
	} else if _, _, sized := s.port.StateSize(); sized && known && st.Request == nil && st.IsReplayCostly(size) {
		return true
	}
	if st.Request != nil {
		// The leader repeats a request that fails, but ever more slowly. On a full disk it was probably for a larger state.
		if newest = st.Request.Index; !full || !st.ChangedSinceRequest() && s.reclaimed.size == size {
			return false
		}
	}
	if last := &s.reclaimed; !last.at.IsZero() && newest > last.index && last.commits == st.Commits && last.size == size {
		return false // it has been tried, and the estimate was too low
	}
	return known && stored-size >= max(slack(&g.host.Config, g.state), worth) && (!full || g.onDisk().fits(size))
}

// requestSnapshot asks the group for a snapshot by a subscription here. That needs nothing of the leader, which
// may have no subscriber or run an older release.
func (r *reclaimer) requestSnapshot(g *Replica) {
	i := slices.IndexFunc(g.sessions.subs, func(s *Session) bool { return s.wantsSnapshot(g) })
	if sched.TrackSince(&r.wantedSince, i >= 0, g.now); i < 0 {
		return
	}
	s := g.sessions.subs[i]
	size, _ := s.stateSize(g)
	if !s.port.Draining() && r.postponesSnapshot(g, size) {
		return
	}
	due := sched.Earlier(r.wantedSince.Add(busyWait), r.committedAt.Add(settleTime))
	if s.reclaimed.at.IsZero() && g.rn.startCommit > 0 || due.Before(r.wantedSince) { // this process may be as short as the last
		due = r.wantedSince
	}
	if !s.port.Draining() && g.now.Before(due.Add(s.turn(g.state, g.host.Node))) ||
		g.lead == raft.None || g.now.Sub(s.reclaimed.at) < rebalance.ChangeRetry || g.host.Files.IsBusy(g.now) {
		return
	}
	if g.proposeRecord(grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Session: s.prop.Session}) != nil {
		return // the next tick tries again
	}
	s.reclaimed = reclaimRequest{at: g.now, index: g.state.Index, commits: g.state.Commits, size: size}
	g.host.Files.NoteRequest(g.now)
}

// postponesSnapshot reports whether the next snapshot, of about size bytes, waits for a longer log. It does so only
// while changes keep coming, no member's disk is full, this one has space for that log and the snapshot, and every
// other member can end the wait.
// The decision is local: replicas learn of a snapshot from the request in the log.
func (r *reclaimer) postponesSnapshot(g *Replica, size int64) bool {
	if g.host.ReclaimBytes < 0 { // step does not track the commits then
		return false
	}
	busy := r.commits != g.state.Commits || g.now.Sub(r.committedAt) < settleTime
	if !busy || g.health.HasShortage() || !g.state.MayPostponeSnapshot(size) {
		return false
	}
	return allMembersSubscribe(g.state) && g.onDisk().HasRoom(g.host.spaceForLog(size, g.now))
}

// allMembersSubscribe reports whether every member's node has a subscriber. Only a member knows its free space, and
// only a subscriber requests a snapshot. A member without one would fill its disk with the longer log, and then
// have no space for the snapshot that frees it.
func allMembersSubscribe(st *grouplog.State) bool {
	for _, node := range st.Members {
		if !hasLocalSession(st, node) {
			return false
		}
	}
	return true
}

// hasLocalSession reports whether a node has a session that is not a proxy's.
func hasLocalSession(st *grouplog.State, node id.Node) bool {
	for _, s := range st.Sessions.Live {
		if s.Node == node && !s.IsProxy() {
			return true
		}
	}
	return false
}

// turn is how long a session leaves the request to older sessions on other nodes.
func (s *Session) turn(st *grouplog.State, self id.Node) time.Duration {
	turns := 0
	for _, other := range st.Sessions.Live {
		if other.ID < s.prop.Session && other.Node != self {
			if turns++; turns == maxTurns {
				break
			}
		}
	}
	return time.Duration(turns) * turnTime
}

// onRequest lets a subscription here use the disk's reserve for a requested snapshot, if that frees space.
func (r *reclaimer) onRequest(g *Replica, producer uint64) {
	if s := g.sessions.bySession[producer]; s != nil {
		size, index, sized := s.port.StateSize()
		margin := size/8 + slack(&g.host.Config, g.state)
		if sized && index > 0 && !g.onDisk().HasRoom(uint64(size+margin)) && g.onDisk().fits(size) {
			g.allowReserve(size, margin)
		}
	}
}

// allowReserve lets a snapshot of a size, or up to margin more, use the disk's reserve if it frees space.
func (g *Replica) allowReserve(size, margin int64) {
	if g.storesMoreThan(size) {
		g.host.Snapshots.AllowReserve(g.localID, size+margin)
	}
}

// storesMoreThan reports whether replacing this replica's snapshot and log by a snapshot of a size frees space.
func (g *Replica) storesMoreThan(size int64) bool {
	log, ok := g.host.Log.(spaceLog)
	if !ok || g.host.ReclaimBytes < 0 || g.rn == nil {
		return false
	}
	lacking := size + max(slack(&g.host.Config, g.state), size/16) - g.snaps.Held().Size
	if lacking <= 0 {
		return true
	}
	first, err := g.store.FirstIndex()
	start, serr := log.TailStart(g.localID, g.lastIndex, uint64(lacking))
	return err == nil && serr == nil && start >= first
}

// onAdopted schedules the trim for a new snapshot.
func (r *reclaimer) onAdopted(g *Replica) {
	g.host.Snapshots.AllowReserve(g.localID, 0)
	if g.store.trim, r.trimAt = trimDue, g.now.Add(busyWait); g.host.DiskFull.Load() {
		r.trimAt = g.now
	}
}

// trimNow has this step trim the log.
func (g *Replica) trimNow() { g.store.trim, g.reclaim.trimAt = trimDue, g.now }

// tailBytes is how much log is worth keeping before a snapshot of a size, for members that lag.
func tailBytes(slack, snapshotSize int64) uint64 { return uint64(max(slack, snapshotSize/4)) }

// trim drops the previous snapshot, and the log before the held one beyond tailBytes.
func (r *reclaimer) trim(g *Replica) {
	held := g.snaps.Held()
	log, ok := g.host.Log.(spaceLog)
	if g.store.trim = trimDone; !ok || held.Index == 0 {
		return
	}
	if g.snaps.Previous().Size >= slack(&g.host.Config, g.state) {
		g.carryOut(g.snaps.DropPrevious())
	}
	first, err := g.store.FirstIndex()
	want, serr := log.TailStart(g.localID, held.Index, tailBytes(slack(&g.host.Config, g.state), held.Size))
	if err != nil || serr != nil {
		return
	}
	if g.store.laggards.holding { // the compaction that came with the snapshot is not complete
		want = max(want, held.Index-min(held.Index, g.host.CompactionTail))
	}
	want, actions := g.snaps.KeepLog(g.snapshotFacts(), want)
	g.carryOut(actions)
	allowed := g.store.laggards.keep(g, want)
	if want < first {
		return
	}
	mark := g.trimMark(allowed, first)
	if mark == nil || mark.Index < want {
		g.store.trim, r.trimAt = trimBlocked, g.now.Add(settleTime)
	}
	g.compactAt(mark)
}

// compactAt drops the log up to a mark, which may be nil.
func (g *Replica) compactAt(mark *wal.Mark) {
	if mark != nil {
		g.wakeLeader()
		g.disk.write(g, &pendingAppend{updates: [1]wal.Update{{Group: g.localID, Compact: mark}}})
	}
}

// WantSnapshot makes a leader request a snapshot before one is due, if there are new commits. Every replica
// also drops the log before the snapshot that it holds, so that a member that was away must load a snapshot.
type WantSnapshot struct{}

func (WantSnapshot) handle(g *Replica) {
	g.carryOut(g.snaps.TakeNewest(g.snapshotFacts()))
	if first, err := g.store.FirstIndex(); err == nil && g.isRunning() && g.health.MayWrite() {
		g.compactAt(g.trimMark(g.snaps.Held().Index, first))
	}
	if g.isLeader() && g.state.Request == nil && g.state.Commits > g.state.Announced.Ref.Commits {
		g.leader.requests.Want()
		g.leader.requestSnapshot(g, g.host.LiveNodes())
	}
}
