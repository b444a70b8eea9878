package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// A replica that is current has every change in its log, so a snapshot only saves it disk space. Across a WAN that is
// worth a transfer only now and then. The producer therefore announces most snapshots of a large state as optional,
// and replicas in other data centers skip those. The others are shared: every replica takes them.
//
// The producer decides, and the log carries the result. So all sites take the same snapshots, and an older release,
// which announces none as optional and ignores the mark, takes part unchanged.
//
// Perhaps nobody can replace the file of an optional snapshot. The voters in the producer's data center therefore
// keep the log after the last shared snapshot: see snapshot_fallback.go.
//
// Skipping a snapshot and keeping that log both cost disk space. Both end when a member's disk runs low.

// announcedKind is what the newest announced snapshot means to this replica.
type announcedKind uint8

const (
	announcedShared announcedKind = iota // the replica takes it and compacts its log
	announcedLocal                       // optional, and made in this data center
	announcedRemote                      // optional, and made in another one
	announcedTried                       // the same, but the replica takes it if it finds a holder
)

// optionalSnapshots follows the announcements in the log. A replica that starts replays at least that of its own snapshot.
// It is zero after a shared snapshot.
type optionalSnapshots struct {
	mark     *grouppb.OptionalSnapshot // of the newest snapshot
	newest   announcedKind
	required bool // a request has ruled out that the next snapshot is optional
	spare    spareCheck
}

// shared returns the newest shared snapshot.
func (o *optionalSnapshots) shared(st *grouplog.State) grouplog.SharedSnapshot {
	if o.mark == nil {
		return st.AnnouncedAsShared()
	}
	return grouplog.SharedSnapshot{Index: o.mark.SharedIndex, Size: o.mark.SharedSize, LogBytes: o.mark.SharedLogBytes}
}

// offer returns the mark for a snapshot of a size that was made here, or nil if it is to be shared.
func (o *optionalSnapshots) offer(g *Replica, size int64) *grouppb.OptionalSnapshot {
	shared := o.shared(g.state)
	if o.required || g.host.ReclaimBytes < 0 || !g.state.MayBeOptional(size, shared) {
		return nil
	}
	// Without a voter here, the only holders may be jobs that are about to end.
	if !g.hasLocalVoter() || !g.hasSpaceForLog(size) {
		return nil
	}
	self, _ := g.host.LiveNode(g.host.Node)
	isRemote := func(node id.Node) bool {
		n, live := g.host.LiveNode(node)
		return live && n.DataCenter != self.DataCenter
	}
	if !slices.ContainsFunc(hostenv.NodesOf(g.state.Members), isRemote) {
		return nil
	}
	return &grouppb.OptionalSnapshot{
		DataCenter: self.DataCenter, SharedIndex: shared.Index, SharedSize: shared.Size, SharedLogBytes: shared.LogBytes,
	}
}

// hasLocalVoter reports whether a live voter is in this data center.
func (g *Replica) hasLocalVoter() bool {
	return slices.ContainsFunc(g.state.Conf.GetVoters(), func(voter uint64) bool {
		return g.host.SameDataCenter(g.state.Members[id.Replica(voter)], g.host.Node)
	})
}

// onAnnounced follows an announcement that has just been applied. mark is nil for a shared snapshot.
func (o *optionalSnapshots) onAnnounced(g *Replica, mark *grouppb.OptionalSnapshot) {
	if mark == nil {
		*o = optionalSnapshots{}
		return
	}
	o.mark, o.newest = mark, announcedRemote
	if self, _ := g.host.LiveNode(g.host.Node); self.DataCenter == mark.DataCenter {
		o.newest = announcedLocal
	}
}

// isNewestOptional reports whether some replicas may lack the newest snapshot on purpose.
func (o *optionalSnapshots) isNewestOptional() bool { return o.mark != nil }

// skippedBytes estimates how much less the replica would store if it had not skipped the newest snapshot.
func (o *optionalSnapshots) skippedBytes(st *grouplog.State) int64 {
	if o.newest != announcedRemote {
		return 0
	}
	return o.mark.SharedSize + st.LogBytes() - o.mark.SharedLogBytes - st.StoredBytes()
}

// trySkip reports whether the replica goes on without the snapshot that it wants, and then has its disk watched.
func (o *optionalSnapshots) trySkip(g *Replica) bool {
	k, newest := &g.snaps, g.state.Announced
	hasShared := max(k.held.Index, k.adopting.Index) >= o.mark.GetSharedIndex()
	if o.newest == announcedShared || !hasShared || k.wanted != newest.Ref || k.wanted == k.held {
		return false
	}
	// The only holder in this data center may have been replaced, or have lost the file.
	if o.newest == announcedTried && k.foundNoHolder(newest.Ref) {
		o.newest = announcedRemote
	}
	return (o.newest == announcedRemote || k.foundNoHolder(newest.Ref)) && g.keepLongLog()
}

// neededForFallback lowers a compaction index to the shared snapshot, on a voter in the producer's data center.
func (o *optionalSnapshots) neededForFallback(g *Replica, index uint64) uint64 {
	if o.newest != announcedLocal || index <= o.mark.SharedIndex {
		return index
	}
	if votes(g.state.Conf, uint64(g.self)) && g.keepLongLog() {
		return o.mark.SharedIndex
	}
	if g.mayBeSoleHolder() {
		g.askVotersToFetch()
	}
	return index
}

// mayBeSoleHolder reports whether this voter cannot tell that another one has the newest snapshot. Its neighbors fetch
// that too, but they skip it if they find no holder at the time.
func (g *Replica) mayBeSoleHolder() bool {
	producer, _ := g.state.ReplicaOn(g.state.Announced.Node)
	byAnotherVoter := producer != g.self && votes(g.state.Conf, uint64(producer))
	return votes(g.state.Conf, uint64(g.self)) && !byAnotherVoter
}

// prefetchRequest names the call that asks a voter to fetch a group's newest snapshot.
type prefetchRequest struct {
	g    *Replica
	node id.Node
}

// askVotersToFetch has the other voters take the newest snapshot, because this one gives up the log for a fallback.
func (g *Replica) askVotersToFetch() {
	h, req := g.host, snapfiles.FetchRequest(g.key, g.state.Announced.Ref)
	for _, voter := range g.state.Conf.GetVoters() {
		if node := g.state.Members[id.Replica(voter)]; node != h.Node {
			h.Jobs.Inquiries.AddAlone(prefetchRequest{g, node}, func() {
				if err := h.Ask(h.Ctx, node, wire.MethodPrefetch, req, &grouppb.PrefetchResponse{}); err != nil {
					g.log.Debug("voter is not told to fetch the snapshot", "node", node.String(), "error", err)
				}
			})
		}
	}
}

// requestShared asks for a new snapshot, because an optional one is needed here and nobody has it. The leader would not
// notice: it may be content to skip that one.
func (o *optionalSnapshots) requestShared(g *Replica) {
	if !o.isNewestOptional() || !g.isRunning() || g.state.Request != nil {
		return
	}
	if producer, ok := g.leader.maker(g, g.host.LiveNodes(), makerTurn{}); ok {
		proposeOrRetry(g, grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Session: producer, Required: true})
	}
}

// tryNewest is takeNewest for a replica that can do without a snapshot that it has skipped.
func (o *optionalSnapshots) tryNewest(g *Replica) {
	skipped := o.newest == announcedRemote
	if o.takeNewest(g); skipped {
		o.newest = announcedTried
	}
}

// takeNewest treats the newest snapshot as a shared one: the replica fetches it, or drops the log before it.
func (o *optionalSnapshots) takeNewest(g *Replica) {
	if o.newest == announcedShared || !g.isRunning() {
		return
	}
	if o.newest == announcedLocal && g.mayBeSoleHolder() {
		g.askVotersToFetch()
	}
	o.newest = announcedShared
	if newest := g.state.Announced; newest.Ref.Index > max(g.snaps.held.Index, g.snaps.adopting.Index) {
		g.snaps.onAnnounced(g, newest.Ref, newest.Node)
	} else {
		g.trimNow()
	}
	g.wakeLeader()
}

// spaceForLog is the free space that a node needs to keep a long log beside a snapshot of a size. Other groups may
// do the same, so it also covers a doubling of the node's whole log.
func (g *Replica) spaceForLog(size int64) uint64 {
	return max(postponeRoom*uint64(size), 2*g.host.logBytes(g.now))
}

func (g *Replica) hasSpaceForLog(size int64) bool {
	return !g.health.HasShortage() && !g.host.DiskFull.Load() && g.onDisk().hasRoom(g.spaceForLog(size))
}

// keepLongLog reports whether the disk has space for the log before the newest snapshot. If so, the replica
// gets a spaceLow when that ends, even while it is quiesced.
func (g *Replica) keepLongLog() bool {
	size := g.state.Announced.Ref.Size
	if !g.hasSpaceForLog(size) {
		return false
	}
	g.host.longLogs.add(g, g.spaceForLog(size))
	return true
}

// spaceLow says that the node can no longer afford long logs.
type spaceLow struct{}

func (spaceLow) handle(g *Replica) {
	g.optional.takeNewest(g)
	lagReview{}.handle(g)
}

// longLogs are a node's replicas that keep extra log, before an optional snapshot or for lagging readers.
// It is safe for concurrent use.
type longLogs struct {
	replicas sched.Alarms[*Replica] // the times do not matter: all are taken together
	need     atomic.Uint64          // the most free space that any of them needs; 0: there is none
}

func (l *longLogs) add(g *Replica, need uint64) {
	l.replicas.Set(g, g.now)
	for old := l.need.Load(); old < need && !l.need.CompareAndSwap(old, need); {
		old = l.need.Load()
	}
}

// watch tells the replicas when the disk runs low. It asks the disk in a job, because that may hang.
func (l *longLogs) watch(h *Runtime) {
	if l.need.Load() == 0 {
		return
	}
	h.Jobs.Files.AddOnce(l, func() {
		if !h.DiskFull.Load() && h.Snapshots.HasRoom(l.need.Load()) {
			return
		}
		l.need.Store(0) // first: add does the reverse, so no replica is left without a need
		for _, g := range l.replicas.Take(time.Time{}, true) {
			g.Post(spaceLow{})
		}
	})
}
