package replica

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/digestvote"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/snapfiles"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

const (
	announceRetry = 2 * time.Second
	fetchRetry    = 2 * time.Second
	roomRetry     = 10 * fetchRetry // each attempt costs the log the files that it keeps for new segments
	// maxMisses is how often an announced snapshot is looked for in vain: for a minute or more.
	maxMisses = 30
	// busyRetry is the pause after a holder was too busy to send a snapshot: each attempt asks all members.
	busyRetry = 10 * time.Second
	// logFirst is how long an announced snapshot waits after an append that was not the last one.
	logFirst = 10 * time.Second
)

// snapshotKeeper is what a group's step knows of snapshots: the one it holds,
// the one that the log announced and it does not hold yet, the one that raft's
// leader offered because the log before it is gone, and the one that was made
// here and is not announced yet.
type snapshotKeeper struct {
	held     snapshot.Ref // named by a durable frame
	previous snapshot.Ref
	adopting snapshot.Ref // its frame is under way

	wanted    snapshot.Ref // announced
	wantedBy  id.Node
	misses    int32 // how often in a row no other node had any of that one, although there was a leader
	givenUp   int32 // how many were, since one was held; after the second, the fault is not with them
	fetching  bool
	nextFetch time.Time
	logUntil  time.Time // until then, more of the log is taken to be on its way

	failed *failedFetch // the last one; nil: none has

	offered      *raftpb.Message // held back until the file is here
	offeredRef   *snapshot.Ref   // what it refers to; nil most of the time, in most groups
	offeredState *grouplog.State

	made        snapshot.Ref               // by a subscription here, to be announced
	stateless   *subscription.LastSnapshot // what preceded made, if that is empty and its producer has never shown any state
	announcedAt time.Time
	check       *digestvote.Check // of made
}

// isIdle reports whether no snapshot is to be fetched, installed or announced.
func (k *snapshotKeeper) isIdle() bool {
	return k.wanted.Index == 0 && k.made.Index == 0 && k.offered == nil && !k.fetching
}

// isRestorable reports whether the keeper knows no more than the snapshots that the replica's record names. The times
// of its last actions do not count: they are long past in a replica that has quiesced.
func (k *snapshotKeeper) isRestorable(named [2]snapshot.Ref) bool {
	return k.adopting.Index <= k.held.Index && *k == snapshotKeeper{
		held: named[0], previous: named[1],
		adopting: k.adopting, wantedBy: k.wantedBy, nextFetch: k.nextFetch, announcedAt: k.announcedAt, logUntil: k.logUntil,
		check: k.check, // unused without made
	}
}

// failedFetch is a snapshot that a replica could not fetch or install.
type failedFetch struct {
	ref snapshot.Ref
	err error
}

// noteFailure records why a snapshot was not fetched or installed.
func (k *snapshotKeeper) noteFailure(g *Replica, ref snapshot.Ref, err error) {
	if ref == k.held {
		err = fmt.Errorf("%w: %w", api.ErrSnapshotLost, err)
	}
	k.failed = &failedFetch{ref, err}
	g.noteError(err)
}

// foundNoHolder reports whether the last attempt to fetch a snapshot has brought nothing, although no node was busy.
func (k *snapshotKeeper) foundNoHolder(ref snapshot.Ref) bool {
	f := k.failed
	return f != nil && f.ref == ref && errors.Is(f.err, snapfiles.ErrNothingCame) && !errors.Is(f.err, api.ErrBusy)
}

// fetchError returns the last failure, as long as that snapshot or a newer one is still missing.
func (k *snapshotKeeper) fetchError() error {
	if f := k.failed; f != nil && (k.held.Index < f.ref.Index || k.wanted == f.ref) {
		return f.err
	}
	return nil
}

// onAnnounced reacts to a committed announcement: whoever lacks the file fetches it.
func (k *snapshotKeeper) onAnnounced(g *Replica, ref snapshot.Ref, holder id.Node) {
	if ref.Index > k.held.Index {
		k.setWanted(g, ref)
		k.wantedBy, k.nextFetch = holder, g.now
	}
	if k.made.Index <= ref.Index {
		k.dropMade(g)
	}
	k.fetchWanted(g)
}

// fetchWanted gets the announced snapshot, or finds it here, and adopts it. That goes for
// one that is not the newest any more, too: where each transfer takes longer than it takes
// the group to make the next snapshot, there would never be one to adopt.
func (k *snapshotKeeper) fetchWanted(g *Replica) {
	ref := k.wanted
	if ref.Index == 0 || k.fetching || g.now.Before(k.nextFetch) || k.offered != nil { // what is offered is newer
		return
	}
	if g.optional.trySkip(g) {
		k.setWanted(g, snapshot.Ref{})
		k.failed = nil
		return
	}
	if ref.Index > k.held.Index && g.now.Before(k.logUntil) && g.mayKeepLog(k.held.Index) {
		return // both may share a narrow link, and the log would fall behind further
	}
	k.fetching = true
	last := k.previous.Index == 0 // nothing is left to let go of for its room
	g.files.Pin(ref)
	g.host.fetchSnapshot(g, ref, k.wantedBy, func(s *grouplog.State, err error) {
		defer g.files.Unpin(ref)
		k.fetching = false
		k.nextFetch = g.now.Add(fetchRetry)
		switch {
		case err == nil:
			k.adopt(g, ref, s)
			if k.wanted == ref {
				k.setWanted(g, snapshot.Ref{})
			}
		case k.wanted == ref:
			g.host.WarnPeer(g.log, k.wantedBy, "snapshot not fetched, will try again", "snapshot", ref.Index, "error", err)
			failedBefore := k.failed != nil && k.failed.ref == ref
			if k.noteFailure(g, ref, err); failedBefore && k.foundNoHolder(ref) {
				g.optional.requestShared(g)
			}
			switch {
			case errors.Is(err, snapshot.ErrNoSpace) || errors.Is(err, snapshot.ErrReceiving):
				k.misses = 0 // that is up to this node: others may have it
				if last && errors.Is(err, snapshot.ErrNoSpace) {
					k.nextFetch = g.now.Add(roomRetry)
				}
			case ref == k.held:
				g.leader.snapshotWanted = true // if nobody has it any more, members that lag need another one
				k.replaceLost(g, failedBefore)
			case !errors.Is(err, snapfiles.ErrNothingCame):
				k.misses = 0
			case errors.Is(err, api.ErrBusy): // that node may have it, and all of a large group want it
				k.nextFetch = g.now.Add(busyRetry)
			case g.lead != raft.None:
				k.misses++
			}
			if k.misses == maxMisses {
				k.setWanted(g, snapshot.Ref{}) // it was lost: the leader has another one made
				k.givenUp++
			}
		}
	})
}

// setWanted replaces what is wanted; its file stays, if it is here, until a frame names it.
func (k *snapshotKeeper) setWanted(g *Replica, ref snapshot.Ref) {
	if ref.Index != 0 {
		g.files.Pin(ref)
	}
	if k.wanted.Index != 0 {
		g.files.Unpin(k.wanted)
	}
	k.wanted, k.misses = ref, 0
	g.statusDirty = g.statusDirty || k.failed != nil
}

// adopt commits a snapshot whose file is complete here: one frame names it,
// and lets go of the log before it, less a tail for followers that lag a little.
func (k *snapshotKeeper) adopt(g *Replica, ref snapshot.Ref, s *grouplog.State) {
	if g.health.HasFailed() || ref.Index <= k.held.Index || ref.Index <= k.adopting.Index || ref.Index > g.state.Index {
		return
	}
	k.adopting = ref
	g.files.Pin(ref)
	a := &pendingAppend{ref: ref, adopt: s}
	a.updates[0] = wal.Update{Group: g.localID, Compact: g.compactTo(ref)}
	g.record.Previous, g.record.Snapshot = g.record.Snapshot, grouplog.EncodeRef(ref)
	a.updates[0].Meta = wire.EncodeReplica(g.record, g.genesis)
	g.disk.write(g, a)
}

// adopted runs when the frame is durable.
func (k *snapshotKeeper) adopted(g *Replica, a *pendingAppend) {
	g.log.Info("snapshot held", "index", a.ref.Index, "commits", a.ref.Commits, "bytes", a.ref.Size)
	k.hold(g, a.ref, k.held, a.adopt)
}

// hold follows a durable frame that names two snapshots. s is the state of the newer one.
func (k *snapshotKeeper) hold(g *Replica, ref, previous snapshot.Ref, s *grouplog.State) {
	k.held, k.previous, k.givenUp = ref, previous, 0
	k.offerSnapshot(g, ref, s)
	g.reclaim.onAdopted(g)
	g.files.SetNamed(ref, previous)
	g.files.Unpin(ref)
	g.host.retainSnapshots(g)
}

// offerSnapshot makes ref what raft sends to followers that need one.
func (k *snapshotKeeper) offerSnapshot(g *Replica, ref snapshot.Ref, s *grouplog.State) {
	g.newestSnapshot.Store(&ref)
	g.statusDirty = true
	g.tail.SizeFor(max(uint64(ref.Size), g.host.CompactionBytes))
	g.store.offer = &raftpb.Snapshot{
		Data:     grouplog.Marshal(&grouppb.SnapshotOffer{Ref: grouplog.EncodeRef(ref), Holder: g.host.Node[:]}),
		Metadata: &raftpb.SnapshotMetadata{Index: new(ref.Index), Term: new(ref.Term), ConfState: s.Conf},
	}
}

// dropMade lets go of what was made here: it was announced, and is wanted by
// now, or another one was instead, which needs its room.
func (k *snapshotKeeper) dropMade(g *Replica) {
	if k.made.Index != 0 {
		g.files.Unpin(k.made)
		k.made, k.stateless = snapshot.Ref{}, nil
		g.host.retainSnapshots(g)
	}
}

// onMade hears of a snapshot that a subscription of this replica has stored.
func (k *snapshotKeeper) onMade(g *Replica, ref snapshot.Ref, stateless *subscription.LastSnapshot) {
	hasState := k.made.Index != 0 && k.stateless == nil
	if stateless != nil && (hasState || k.made.Index > ref.Index) { // by another subscription here
		g.files.Unpin(ref)
		return
	}
	k.dropMade(g)
	k.stateless = stateless
	k.made, k.announcedAt, k.check = ref, time.Time{}, g.sessions.newDigestCheck(ref)
	// Without a state the replica waits for another snapshot, and can announce nothing.
	if g.state == nil || ref.Index <= g.state.Announced.Ref.Index {
		k.dropMade(g)
		return
	}
	k.announce(g)
}

// announce proposes what was made here until the log has it, or a newer one.
func (k *snapshotKeeper) announce(g *Replica) {
	if k.made.Index == 0 || g.now.Sub(k.announcedAt) < announceRetry {
		return
	}
	if k.stateless != nil && !k.confirmEmpty(g) {
		return
	}
	switch wait, ok := k.check.Verdict(k.made, g.sessions.voterOf(k.made.Maker), g.state, g.lead != raft.None, g.now); {
	case wait && !g.awaitsOnlyLostSite(k.made.Index):
		return
	case !ok:
		g.log.Warn("snapshot discarded: the digests do not confirm it", "snapshot", k.made.Index)
		k.dropMade(g)
		return
	}
	k.announcedAt = g.now
	err := g.proposeRecord(grouplog.KindSnapshotAnnounce, &grouppb.SnapshotAnnounce{
		Ref: grouplog.EncodeRef(k.made), Node: g.host.Node[:], Optional: g.optional.offer(g, k.made.Size), Stateless: k.stateless != nil,
	})
	if err != nil && !errors.Is(err, raft.ErrProposalDropped) {
		g.log.Warn("snapshot not announced, will try again", "snapshot", k.made.Index, "error", err)
	}
}

func (k *snapshotKeeper) tick(g *Replica) {
	k.announce(g)
	k.fetchWanted(g)
}

// onSnapshotOffer holds raft's snapshot message back until the file that it
// refers to is here and verified: raft must not believe in a state that this
// replica cannot show.
func (k *snapshotKeeper) onSnapshotOffer(g *Replica, m *raftpb.Message, from id.Node) {
	ref, holder, err := wire.DecodeOffer(m)
	if err != nil {
		g.host.WarnPeer(g.log, from, "malformed snapshot offer", "from", m.GetFrom(), "error", err)
		return
	}
	if ref.Index <= g.state.Index {
		k.stepSnapshot(g, m) // nothing to install; raft answers with where it is
		return
	}
	if k.offered != nil {
		if *k.offeredRef == ref {
			k.offered = m
		}
		return
	}
	k.offered, k.offeredRef = m, &ref
	g.files.Pin(ref)
	k.dropMade(g) // which is older
	k.makeRoom(g, ref.Size)
	g.host.fetchSnapshot(g, ref, holder, func(s *grouplog.State, err error) {
		defer g.files.Unpin(ref)
		m := k.offered
		k.offered, k.offeredRef = nil, nil
		if m == nil || !g.isRunning() {
			return
		}
		if err == nil && g.health.IsStalled() {
			// Raft would take it, and the append could not be made. The file
			// stays: the next offer finds it.
			err = g.lastError
		}
		if err == nil {
			err = wire.CheckOffer(m, s)
		}
		if err != nil {
			g.host.WarnPeer(g.log, holder, "offered snapshot not taken", "snapshot", ref.Index, "error", err)
			k.noteFailure(g, ref, err)
			g.tellReplica(id.Replica(m.GetFrom()), []byte{wire.KindSnapshotReport}) // or the leader's raft waits for good
			return
		}
		k.offeredState, k.offeredRef = s, &ref
		k.stepSnapshot(g, m)
		g.drainReady()
		k.offeredState, k.offeredRef = nil, nil
	})
}

func (k *snapshotKeeper) stepSnapshot(g *Replica, m *raftpb.Message) {
	if err := g.rn.Step(m); err != nil {
		g.log.Debug("snapshot refused", "error", err)
	}
}

// installUpdate turns the snapshot that raft accepted into the frame that
// makes it so: snapshot, log restarting after it, hard state, all in one.
func (k *snapshotKeeper) installUpdate(g *Replica, a *pendingAppend, snap *raftpb.Snapshot) error {
	if k.offeredState == nil || k.offeredRef.Index != snap.GetMetadata().GetIndex() {
		return fmt.Errorf("%w: raft accepted snapshot %d, which was not fetched", api.ErrGroupFailed, snap.GetMetadata().GetIndex())
	}
	g.record.Snapshot, g.record.Previous = grouplog.EncodeRef(*k.offeredRef), nil
	a.updates[0].Meta = wire.EncodeReplica(g.record, g.genesis)
	a.updates[0].Compact = &wal.Mark{Index: k.offeredRef.Index, Term: k.offeredRef.Term}
	a.install, a.ref = k.offeredState, *k.offeredRef
	k.adopting = a.ref // an older one that arrives meanwhile must not follow it
	g.files.Pin(a.ref)
	g.disk.hardDirty = true
	if len(a.updates[0].Entries) == 0 {
		g.lastIndex = k.offeredRef.Index
	}
	return nil
}

// installed runs when the frame of an offered snapshot is durable: the applied
// state jumps, and everyone who hangs on it follows.
func (k *snapshotKeeper) installed(g *Replica, a *pendingAppend) {
	g.state = a.install
	followReadDelay(g)
	if k.wanted.Index <= a.ref.Index {
		k.setWanted(g, snapshot.Ref{})
	}
	g.log.Info("snapshot installed", "index", a.ref.Index, "commits", a.ref.Commits)
	k.hold(g, a.ref, snapshot.Ref{}, a.install)
	g.sessions.reconcileAll(g)
	g.cursor.publish(g.state.Index)
	g.sessions.notify()
}
