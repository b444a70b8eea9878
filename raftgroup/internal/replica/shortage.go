package replica

import (
	"errors"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/storagehealth"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/wal"
)

// The step's side of a shortage: disk notices, and the node's share of the reserve. Package storagehealth has the rules.

// noteDiskWaits begins a shortage if a proposal under a lease has waited for this node's disk, and reports whether one has.
// The status then shows the full disk, which stops the keep-alives.
func (g *Replica) noteDiskWaits() (waited bool) {
	for _, sub := range g.sessions.subs {
		if sub.port.TakeDiskWait() {
			g.health.ExpectShortage(g.self)
			waited = true
		}
	}
	return waited
}

// followShortage follows the disks, and resumes a stalled replica that may use the reserve.
func (g *Replica) followShortage(ticked bool) {
	h := &g.health
	if ticked {
		full := (h.IsDiskFull() || g.host.DiskFull.Load()) && errors.Is(g.onDisk().logHealth(), wal.ErrDiskFull)
		if h.Tick(g.now, full) {
			g.statusDirty = true
			g.sendDiskNotices()
			if !full {
				g.log.Info("disk has room again: this replica goes on")
			}
		}
	}
	if h.EndShortage() {
		return
	}
	g.carryOut(g.snaps.TakeNewest(g.snapshotFacts())) // a member with a full disk may need it from this replica
	lagReview{}.handle(g)
	if h.TakeNotice(g.now) {
		g.sendDiskNotices()
	}
	h.Assess(g.state, g.host.LiveNodes, h.IsDiskFull() && slices.ContainsFunc(g.sessions.subs, (*Session).hasCaller), g.IsInternal())
	if g.disk.unanswered == 0 && !g.disk.isOvertaking() && h.Resume(g.now, g.snaps.Held().Index, g.fundAppends) {
		g.statusDirty = true
		g.disk.submitAppends(g)
	}
	if ticked && h.IsStalled() {
		g.carryOut(g.snaps.Tick(g.snapshotFacts()))
		g.disk.compactAhead(g)
	}
}

// fundAppends reports whether all pending appends may use the reserve. The log store must have none of them.
func (g *Replica) fundAppends() bool {
	for _, a := range g.disk.appends {
		if !g.health.Fund(&a.updates[0], a.size, g.now, g.snaps.Held().Index, g.host.funds()) {
			return false
		}
	}
	return true
}

// withoutFull marks the nodes whose full disks stop the group, so that placement moves their votes.
func (g *Replica) withoutFull(nodes []api.Node) []api.Node {
	if !g.health.IsQuorumFull() {
		return nodes
	}
	return withoutVotes(nodes, func(node id.Node) bool { return g.health.IsStoppedBy(g.state, node) })
}

// compactAhead writes a stalled replica's next compaction ahead of the appends that were refused. Behind them, it
// would wait for the space that only it can free. It covers applied entries, which are durable, so it depends on
// none of those appends. The hard state and the responses keep their place.
func (w *appender) compactAhead(g *Replica) {
	i := w.nextCompaction()
	if w.unanswered > 0 || i < 0 || w.appends[i].install != nil || !g.health.TakeRetry(g.now) {
		return
	}
	if a := w.appends[i]; !a.overtakes {
		u := &a.updates[0]
		ahead := &pendingAppend{adopt: a.adopt, ref: a.ref, overtakes: true}
		ahead.updates[0] = wal.Update{Group: u.Group, Meta: u.Meta, Compact: u.Compact, UseReserve: true}
		a.adopt, u.Meta, u.Compact = nil, nil, nil
		w.appends = slices.Insert(w.appends, 0, ahead)
	}
	w.submitNext(g)
}

// isOvertaking reports whether a compaction has been moved ahead and is not durable yet. The stall lasts until it is:
// if it failed, the log store would still take the appends behind it, and they could not be written again in order.
func (w *appender) isOvertaking() bool { return len(w.appends) > 0 && w.appends[0].overtakes }

// nextCompaction returns the position of the first append that compacts the log or names a snapshot, or -1.
func (w *appender) nextCompaction() int {
	return slices.IndexFunc(w.appends, func(a *pendingAppend) bool { return a.updates[0].Compact != nil || a.updates[0].Meta != nil })
}

// sendDiskNotices tells the other members whether this node's disk is full.
func (g *Replica) sendDiskNotices() {
	for _, r := range memberReplicas(g.state.Conf) {
		if r != g.self {
			g.tell(r, g.state.Members[r], wire.EncodeDiskNotice(g.health.IsDiskFull()))
		}
	}
}

// hasCaller reports whether a call waits for a proposal or for the session.
func (s *Session) hasCaller() bool {
	return s.prop.HasWaiter() || s.prop.Session == 0 && !s.finished && s.Config().Machine != nil
}

// mayUseReserve reports whether the subscription proposes during a shortage. The changes ahead of a caller's have to
// go, because they keep their order. The catalog's are small, and deleting a structure needs them.
func (s *Session) mayUseReserve(catalog bool) bool { return catalog || s.prop.HasWaiter() }

// diskNotice says whether another member's disk is full.
type diskNotice struct {
	from id.Replica
	full bool
}

func (n diskNotice) handle(g *Replica) {
	if !g.isRunning() || !grouplog.InConf(g.state.Conf, uint64(n.from)) {
		return
	}
	g.health.OnNotice(g.self, n.from, n.full, g.now)
	// Until its own log is trimmed, Raft would send that instead of the snapshot.
	if held := g.snaps.Held(); n.full && g.isLeader() && held.Index > 0 && g.store.trim != trimDue {
		g.tell(n.from, g.state.Members[n.from], wire.EncodeSnapshotHint(wire.SnapshotHint{Index: held.Index, Size: held.Size}))
	}
}

// snapshotHint is the leader's answer to a diskNotice.
type snapshotHint wire.SnapshotHint

func (h snapshotHint) handle(g *Replica) {
	if !g.health.IsDiskFull() || g.health.HasFailed() || h.Index <= g.snaps.Held().Index || g.health.KeepSeeking(h.Index, g.now) {
		return
	}
	if g.storesMoreThan(h.Size) && g.onDisk().Fits(h.Size) {
		// What Raft has accepted already, the log that the leader keeps, and the entries that announce the snapshot.
		g.health.SeekSmaller(h.Index, g.disk.unwritten.Load()+2*int64(tailBytes(slack(&g.host.Config, g.state), h.Size)), g.now)
	}
}

// watchDisk publishes whether the disk was full when the log store last looked.
func (h *Runtime) watchDisk() {
	full := errors.Is(h.Log.LastHealth(), wal.ErrDiskFull)
	if h.DiskFull.Store(full); !full {
		h.borrowed.Reset()
	}
}

// funds returns the node's budget for writes into the reserve.
func (h *Runtime) funds() storagehealth.Funds {
	return storagehealth.Funds{Budget: &h.borrowed, Reserve: h.Log.Reserve()}
}
