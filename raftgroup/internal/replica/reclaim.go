package replica

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/retention"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapkeeper"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/wal"
)

// This file reclaims disk space as doc.go describes. Package snapkeeper decides when a snapshot is requested for that.

// snapshotShare is the part of Options.SnapshotBytes that is left alone, if that exceeds Config.ReclaimBytes.
const snapshotShare = 64

// trimState says whether a replica may keep too much beside its snapshot.
type trimState uint8

const (
	trimDue     trimState = iota
	trimBlocked           // somebody still reads the log
	trimDone
)

// reclaimer holds the timers of reclaiming.
type reclaimer struct {
	snapkeeper.Reclaimer
	trimAt time.Time
}

func (r *reclaimer) step(g *Replica, ticked bool) {
	if g.host.ReclaimBytes < 0 || g.health.HasFailed() || g.catchingUp || g.state.Deleted {
		return
	}
	if g.health.IsStalled() && g.disk.nextCompaction() >= 0 {
		return // a stalled replica trims too, but one compaction at a time: see compactAhead
	}
	if ticked {
		r.Tick(g.state, g.now)
	}
	settled := g.store.trim == trimDue && ticked && !r.IsBusy(g.state, g.now)
	if g.store.trim != trimDone && (settled || !g.now.Before(r.trimAt)) {
		r.trim(g)
	}
	if g.health.MayWrite() && r.HasSeen(g.state) { // in a busy group, only with ticks
		r.requestSnapshot(g)
	}
}

// isPending reports whether there is something to do before the group quiesces.
func (r *reclaimer) isPending(g *Replica) bool {
	return g.host.ReclaimBytes >= 0 && g.store.trim == trimDue || slices.ContainsFunc(g.sessions.subs, func(s *Session) bool { return s.wantsSnapshot(g) })
}

// slack is how many dead bytes are not worth reclaiming.
func slack(cfg *hostenv.Config, st *grouplog.State) int64 {
	return max(cfg.ReclaimBytes, int64(st.Options.SnapshotBytes/snapshotShare))
}

// asProducer describes the subscription. Without its state machine's help, the next snapshot is taken to be like the last one.
func (s *Session) asProducer(g *Replica) snapkeeper.Producer {
	p := snapkeeper.Producer{Session: s.prop.Session, Size: g.state.Announced.Ref.Size, Known: true, Last: &s.reclaimed}
	if size, index, sized := s.port.StateSize(); sized {
		// A machine that is still loading is smaller than the state.
		isNear := index >= g.state.Index || index >= g.rn.startCommit && g.tail.Since(index) <= 2*retention.TailStep
		p.Size, p.Sized, p.Known = size, true, index > 0 && index >= g.state.Announced.Ref.Index && isNear
	}
	return p
}

// wantsSnapshot reports whether this subscription can produce a snapshot that frees enough space, or spares
// new subscribers a long replay.
func (s *Session) wantsSnapshot(g *Replica) bool {
	slack := slack(&g.host.Config, g.state)
	if g.host.ReclaimBytes < 0 || !snapkeeper.MayReclaim(g.state, slack) {
		return false
	}
	canProduce := s.prop.Session != 0 && s.started && !s.finished && s.port.FailedMake() != subscription.NeverMakes
	return canProduce && s.asProducer(g).IsWorthAsking(g.snapshotFacts(), slack)
}

// requestSnapshot asks the group for a snapshot by a subscription here. That needs nothing of the leader, which
// may have no subscriber.
func (r *reclaimer) requestSnapshot(g *Replica) {
	i := slices.IndexFunc(g.sessions.subs, func(s *Session) bool { return s.wantsSnapshot(g) })
	if r.NoteWanted(i >= 0, g.now); i < 0 {
		return
	}
	s := g.sessions.subs[i]
	p := s.asProducer(g)
	p.Leaving, p.Restarted = s.port.Draining(), g.rn.startCommit > 0
	facts := g.snapshotFacts()
	if r.NotePostponed(facts, p); !r.IsDue(facts, p, rebalance.ChangeRetry) || g.host.Files.IsBusy(g.now) {
		return
	}
	if g.proposeRecord(grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Session: p.Session}) == nil { // else the next tick tries again
		p.Asked(g.state, g.now)
		g.host.Files.NoteRequest(g.now)
	}
}

// onRequest lets a subscription here use the disk's reserve for a requested snapshot, if that frees space.
func (r *reclaimer) onRequest(g *Replica, producer uint64) {
	if s := g.sessions.bySession[producer]; s != nil {
		size, index, sized := s.port.StateSize()
		margin := size/8 + slack(&g.host.Config, g.state)
		if sized && index > 0 && !g.onDisk().HasRoom(uint64(size+margin)) && g.onDisk().Fits(size) {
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
	if g.host.ReclaimBytes < 0 || g.rn == nil {
		return false
	}
	lacking := size + max(slack(&g.host.Config, g.state), size/16) - g.snaps.Held().Size
	if lacking <= 0 {
		return true
	}
	first, err := g.store.FirstIndex()
	start, serr := g.host.Log.TailStart(g.localID, g.lastIndex, uint64(lacking))
	return err == nil && serr == nil && start >= first
}

// onAdopted schedules the trim for a new snapshot.
func (r *reclaimer) onAdopted(g *Replica) {
	g.host.Snapshots.AllowReserve(g.localID, 0)
	if g.store.trim, r.trimAt = trimDue, g.now.Add(snapkeeper.BusyWait); g.host.DiskFull.Load() {
		r.trimAt = g.now
	}
}

// trimNow has this step trim the log.
func (g *Replica) trimNow() { g.store.trim, g.reclaim.trimAt = trimDue, g.now }

// tailBytes is how much log is worth keeping before a snapshot of a size, for members that lag.
func tailBytes(slack, snapshotSize int64) uint64 { return uint64(max(slack, snapshotSize/4)) }

// affordableTail is tailBytes, unless the disk is nearly full. A snapshot that has used the reserve must give it back.
func (g *Replica) affordableTail(snapshotSize int64) uint64 {
	if !g.onDisk().HasRoom(0) {
		snapshotSize = 0
	}
	return tailBytes(slack(&g.host.Config, g.state), snapshotSize)
}

// trim drops the previous snapshot, and the log before the held one beyond affordableTail.
func (r *reclaimer) trim(g *Replica) {
	held := g.snaps.Held()
	if g.store.trim = trimDone; held.Index == 0 {
		return
	}
	// After a restart, the record may name a previous file that is gone. Dropping it again would only remove what has
	// arrived of a newer snapshot, whose transfer is about to continue.
	if previous := g.snaps.Previous(); previous.Size >= slack(&g.host.Config, g.state) && g.onDisk().hasSnapshot(g.localID, previous) {
		g.carryOut(g.snaps.DropPrevious())
	}
	first, err := g.store.FirstIndex()
	want, serr := g.host.Log.TailStart(g.localID, held.Index, g.affordableTail(held.Size))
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
		g.store.trim, r.trimAt = trimBlocked, g.now.Add(snapkeeper.SettleTime)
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
