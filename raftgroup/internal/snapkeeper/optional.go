package snapkeeper

import (
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// A replica that is current has every change in its log, so a snapshot only saves it disk space. Across a WAN that is
// worth a transfer only now and then. The producer therefore announces most snapshots of a large state as optional,
// and replicas in other data centers skip those. The others are shared: every replica takes them.
//
// The producer decides, and the log carries the result. So all sites take the same snapshots.
//
// Perhaps nobody can replace the file of an optional snapshot. The voters in the producer's data center therefore
// keep the log after the last shared snapshot, from which they can fall back.
//
// Skipping a snapshot and keeping that log both cost disk space. Both end when a member's disk runs low.
//
// A large state may skip more than grouplog.ShortSkippedLog. Such an extended log also needs space in the WAL, which
// all groups of a node share. It ends before it would push their entries to the cold store.

// announcedKind is what the newest announced snapshot means to this replica.
type announcedKind uint8

const (
	announcedShared announcedKind = iota // the replica takes it and compacts its log
	announcedLocal                       // optional, and made in this data center
	announcedRemote                      // optional, and made in another one
	announcedTried                       // the same, but the replica takes it if it finds a holder
)

// newest follows the announcements in the log. A replica that starts replays at least that of its own snapshot.
// It is zero after a shared snapshot.
type newest struct {
	mark     *grouppb.OptionalSnapshot
	kind     announcedKind
	required bool // a request has ruled out that the next snapshot is optional
	spare    spareCheck
	// shortenedAt is State.LogBytes at the last optional snapshot with which this replica has ended an extended log.
	shortenedAt int64
}

// IsNewestOptional reports whether some replicas may lack the newest snapshot on purpose.
func (k *Keeper) IsNewestOptional() bool { return k.newest.mark != nil }

// SharedIndex returns the index of the last shared snapshot. It needs IsNewestOptional.
func (k *Keeper) SharedIndex() uint64 { return k.newest.mark.GetSharedIndex() }

// ProducerSite returns the data center in which the newest snapshot was made, if that is optional.
func (k *Keeper) ProducerSite() string { return k.newest.mark.GetDataCenter() }

// SkippedBytes estimates how much less the replica would store if it had not skipped the newest snapshot.
func (k *Keeper) SkippedBytes(st *grouplog.State) int64 {
	if k.newest.kind != announcedRemote {
		return 0
	}
	return k.newest.mark.SharedSize + st.LogBytes() - k.newest.mark.SharedLogBytes - st.StoredBytes()
}

// classify follows an announcement that has just been applied. mark is nil for a shared snapshot.
func (e *event) classify(mark *grouppb.OptionalSnapshot) {
	if mark == nil {
		e.newest = newest{}
		return
	}
	e.newest.mark, e.newest.kind = mark, announcedRemote
	if self, _ := e.Gossip.LiveNode(e.Node); self.DataCenter == mark.DataCenter {
		e.newest.kind = announcedLocal
	}
}

// markFor returns the mark for a snapshot of a size that was made here, or nil if it is to be shared.
func (e *event) markFor(size int64) *grouppb.OptionalSnapshot {
	shared := e.State.AnnouncedAsShared()
	if mark := e.newest.mark; mark != nil {
		shared = grouplog.SharedSnapshot{Index: mark.SharedIndex, Size: mark.SharedSize, LogBytes: mark.SharedLogBytes}
	}
	if e.newest.required || !e.State.MayBeOptional(size, shared) {
		return nil
	}
	// Without a voter here, the only holders may be jobs that are about to end.
	if !e.hasLocalVoter() || !e.HasSpaceForLog(size) {
		return nil
	}
	// The log will grow by about as much again until the next snapshot.
	isExtended := e.State.LogBytes()-shared.LogBytes >= grouplog.ShortSkippedLog
	if isExtended && !e.Disk.FitsWAL(e.State.LogSinceSnapshot()) {
		return nil
	}
	self, _ := e.Gossip.LiveNode(e.Node)
	for _, node := range e.State.Members {
		if n, live := e.Gossip.LiveNode(node); live && n.DataCenter != self.DataCenter {
			return &grouppb.OptionalSnapshot{
				DataCenter: self.DataCenter, SharedIndex: shared.Index, SharedSize: shared.Size, SharedLogBytes: shared.LogBytes,
			}
		}
	}
	return nil
}

// trySkip reports whether the replica goes on without the snapshot that it wants.
func (e *event) trySkip() bool {
	ref := e.State.Announced.Ref
	hasShared := max(e.held.Index, e.adopting.Index) >= e.SharedIndex()
	wantsNewest := e.fetch.wanted == ref && ref != e.held
	if e.newest.kind == announcedShared || !hasShared || !wantsNewest {
		return false
	}
	// The only holder in this data center may have been replaced, or have lost the file.
	if e.newest.kind == announcedTried && e.foundNoHolder(ref) {
		e.newest.kind = announcedRemote
	}
	return (e.newest.kind == announcedRemote || e.foundNoHolder(ref)) && e.keepLongLog()
}

// keepLongLog reports whether the node has space for the log before the newest snapshot, and then has it watched.
func (e *event) keepLongLog() bool {
	if !e.HasSpaceForLog(e.State.Announced.Ref.Size) {
		return false
	}
	if e.ExtendedLog(e.State) > 0 {
		if !e.Disk.FitsWAL(0) {
			e.newest.kind, e.newest.shortenedAt = announcedShared, e.State.AnnouncedAsShared().LogBytes
			return false
		}
		e.do(WatchWAL)
	}
	e.do(WatchSpace)
	return true
}

// ExtendedLog returns the size of the log that the replica keeps before the newest snapshot, if that is an extended
// log, and otherwise 0.
func (k *Keeper) ExtendedLog(st *grouplog.State) int64 {
	if k.newest.kind == announcedShared {
		return 0
	}
	kept := st.AnnouncedAsShared().LogBytes - max(k.newest.mark.SharedLogBytes, k.newest.shortenedAt)
	if kept < grouplog.ShortSkippedLog {
		return 0
	}
	return kept
}

// ShortenLog is TakeNewest if the replica keeps an extended log. It follows a shortage of space in the WAL.
func (k *Keeper) ShortenLog(f Facts) []Action {
	if !f.Running || k.ExtendedLog(f.State) == 0 {
		return nil
	}
	k.newest.shortenedAt = f.State.AnnouncedAsShared().LogBytes
	return k.TakeNewest(f)
}

// KeepLog returns the index up to which the log may be compacted, instead of index. A voter in the producer's data center
// keeps the log from the last shared snapshot.
func (k *Keeper) KeepLog(f Facts, index uint64) (uint64, []Action) {
	e := event{Keeper: k, Facts: f}
	switch {
	case k.newest.kind != announcedLocal || index <= k.SharedIndex():
	case f.isVoter(f.Self) && e.keepLongLog():
		index = k.SharedIndex()
	case f.mayBeSoleHolder():
		e.do(AskVotersToFetch)
	}
	return index, e.actions
}

// requestShared asks for a new snapshot, because an optional one is needed here and nobody has it. The leader would not
// notice: it may be content to skip that one.
func (e *event) requestShared() {
	if !e.IsNewestOptional() || !e.Running {
		return
	}
	if e.State.Request == nil || e.Refusals.mayRequire(e.State) {
		e.do(RequestShared)
	}
}

// TakeNewest treats the newest snapshot as a shared one: the replica fetches it, or drops the log before it.
// It follows a shortage of disk space on any member.
func (k *Keeper) TakeNewest(f Facts) []Action {
	e := event{Keeper: k, Facts: f}
	e.takeNewest()
	return e.actions
}

// TryNewest is TakeNewest for a replica that can do without a snapshot that it has skipped, as for a backup.
func (k *Keeper) TryNewest(f Facts) []Action {
	skipped := k.newest.kind == announcedRemote
	actions := k.TakeNewest(f)
	if skipped {
		k.newest.kind = announcedTried
	}
	return actions
}

func (e *event) takeNewest() {
	if e.newest.kind == announcedShared || !e.Running {
		return
	}
	if e.newest.kind == announcedLocal && e.mayBeSoleHolder() {
		e.do(AskVotersToFetch)
	}
	e.newest.kind = announcedShared
	if announced := e.State.Announced; announced.Ref.Index > max(e.held.Index, e.adopting.Index) {
		e.want(announced.Ref, announced.Node)
	} else {
		e.do(TrimLog)
	}
	e.do(WakeLeader)
}

// isVoter reports whether a replica is a voter, or was before the membership change in progress.
func (f Facts) isVoter(r id.Replica) bool {
	return slices.Contains(f.State.Conf.GetVoters(), uint64(r)) || slices.Contains(f.State.Conf.GetVotersOutgoing(), uint64(r))
}

// isNear reports whether a node is live, and in this node's data center.
func (f Facts) isNear(node id.Node) bool {
	other, otherLive := f.Gossip.LiveNode(node)
	self, live := f.Gossip.LiveNode(f.Node)
	return live && otherLive && other.DataCenter == self.DataCenter
}

func (f Facts) hasLocalVoter() bool {
	return slices.ContainsFunc(f.State.Conf.GetVoters(), func(voter uint64) bool { return f.isNear(f.State.Members[id.Replica(voter)]) })
}

// mayBeSoleHolder reports whether this voter cannot tell that another one has the newest snapshot. Its neighbors fetch
// that too, but they skip it if they find no holder at the time.
func (f Facts) mayBeSoleHolder() bool {
	producer, _ := f.State.ReplicaOn(f.State.Announced.Node)
	byAnotherVoter := producer != f.Self && f.isVoter(producer)
	return f.isVoter(f.Self) && !byAnotherVoter
}
